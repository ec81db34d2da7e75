<?php

// Keeps a copy of each sale. Let your web server run this script for /acemq/reports.

declare(strict_types=1);

require __DIR__ . '/endpoint.php';

// Without a host or a name in its argument, PDO reads PGHOST, PGDATABASE, PGUSER and PGPASSWORD.
Acemq\receive('reports', new PDO('pgsql:'), function (PDO $db, array $message): void {
    ['type' => $type, 'payload' => $sale] = $message;
    if (!in_array($type, ['order.placed', 'order.changed', 'order.deleted'], true) || $sale === null) {
        throw new Acemq\Rejected("unknown message: $type");
    }
    $db->prepare('
        INSERT INTO sale_copies (id, total, revision, deleted) VALUES (?, ?, ?, ?)
        ON CONFLICT (id) DO UPDATE
        SET total = excluded.total, revision = excluded.revision, deleted = excluded.deleted
        WHERE sale_copies.revision < excluded.revision
    ')->execute([$sale['id'], $sale['total'] ?? null, $sale['revision'], (int) ($type === 'order.deleted')]);
    $receipt = json_encode(['id' => $sale['id'], 'revision' => $sale['revision']], JSON_THROW_ON_ERROR);
    $receiptId = "receipt-{$sale['id']}-{$sale['revision']}";
    $db->prepare("SELECT acemq.outbox_add('', 'receipts', ?, message_id => ?, ordering_key => ?, correlation_id => ?)")
        ->execute([$receipt, $receiptId, "sale-{$sale['id']}", $message['correlation_id']]);
});
