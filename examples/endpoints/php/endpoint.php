<?php

// Takes a message that acemq-relay posts to a script, and handles it once.

declare(strict_types=1);

namespace Acemq;

const MAX_BYTES = 32 << 20;

/** A handler throws this to make its message a dead letter at once. */
final class Rejected extends \RuntimeException
{
}

/**
 * Only the handler's work in $db commits with the message's key. It must print nothing.
 *
 * Taking a connection means that a refused login fails the relay's checks too, and the messages wait.
 *
 * @param callable(\PDO, array<string, mixed>): void $handle
 */
function receive(string $consumer, \PDO $db, callable $handle): void
{
    http_response_code(500); // After exit or a fatal error, PHP could answer 200.
    [$status, $text] = answer($consumer, $db, $handle);
    http_response_code($status);
    header('Content-Type: text/plain');
    echo $text;
}

/** @return array{int, string} */
function answer(string $consumer, \PDO $db, callable $handle): array
{
    $body = file_get_contents('php://input', length: MAX_BYTES + 1);
    if (strlen($body) > MAX_BYTES) {
        return [413, 'the message is too large'];
    }
    if (!isSigned($body)) {
        return [401, 'wrong signature'];
    }
    $message = json_decode($body, true, flags: JSON_THROW_ON_ERROR);
    if ($message['consumer'] !== $consumer) {
        return [401, "this route is for the consumer $consumer"];
    }

    // If the script ends before the commit, PDO rolls back.
    $db->beginTransaction();
    $claim = $db->prepare('SELECT acemq.idempotency_claim(?)');
    $claim->execute([$message['key']]);
    $state = $claim->fetchColumn();
    if ($state === 'in_progress') {
        header('Retry-After: 5');
        return [409, 'another request holds the key'];
    }
    if ($state === 'claimed') {
        try {
            $handle($db, $message);
        } catch (Rejected $error) {
            return [422, $error->getMessage()];
        }
        // This fails if the handler has swallowed an error, after which a commit would silently roll back.
        $db->prepare('SELECT acemq.idempotency_confirm(?)')->execute([$message['key']]);
    }
    $db->commit();
    return [204, ''];
}

/** As in Standard Webhooks, whose header can list several signatures. */
function isSigned(string $body): bool
{
    $secret = base64_decode(str_replace('whsec_', '', (string) getenv('ACEMQ_ENDPOINT_SECRET')));
    if (strlen($secret) < 24) {
        throw new \LogicException('ACEMQ_ENDPOINT_SECRET is missing or too short');
    }
    $id = $_SERVER['HTTP_WEBHOOK_ID'] ?? '';
    $sent = $_SERVER['HTTP_WEBHOOK_TIMESTAMP'] ?? '';
    $given = explode(' ', $_SERVER['HTTP_WEBHOOK_SIGNATURE'] ?? '');
    $expected = 'v1,' . base64_encode(hash_hmac('sha256', "$id.$sent.$body", $secret, true));
    return abs(time() - (int) $sent) <= 300 && array_filter($given, fn ($one) => hash_equals($expected, $one));
}
