<?php

declare(strict_types=1);

namespace App\Controller;

use Symfony\Component\HttpFoundation\Request;
use Symfony\Component\HttpFoundation\Response;
use Symfony\Component\HttpKernel\Attribute\AsController;
use Symfony\Component\Routing\Annotation\Route;

/** Keeps a copy of each sale. */
#[AsController]
final class ReportsController extends EndpointController
{
    #[Route('/acemq/reports', methods: 'POST', stateless: true)]
    public function __invoke(Request $request): Response
    {
        return $this->receive('reports', $request);
    }

    protected function handle(array $message): void
    {
        ['type' => $type, 'payload' => $sale] = $message;
        if (!in_array($type, ['order.placed', 'order.changed', 'order.deleted'], true) || $sale === null) {
            throw new Rejected("unknown message: $type");
        }
        $this->db->executeStatement('
            INSERT INTO sale_copies (id, total, revision, deleted) VALUES (?, ?, ?, ?)
            ON CONFLICT (id) DO UPDATE
            SET total = excluded.total, revision = excluded.revision, deleted = excluded.deleted
            WHERE sale_copies.revision < excluded.revision
        ', [$sale['id'], $sale['total'] ?? null, $sale['revision'], (int) ($type === 'order.deleted')]);
        $receipt = json_encode(['id' => $sale['id'], 'revision' => $sale['revision']], JSON_THROW_ON_ERROR);
        $this->db->executeQuery(
            "SELECT acemq.outbox_add('', 'receipts', ?, message_id => ?, ordering_key => ?, correlation_id => ?)",
            [$receipt, "receipt-{$sale['id']}-{$sale['revision']}", "sale-{$sale['id']}", $message['correlation_id']],
        );
    }
}
