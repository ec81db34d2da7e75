<?php

// Takes a message that acemq-relay posts to a script, and handles it once.
// phpcs:disable PSR1.Classes.ClassDeclaration.MultipleClasses -- This file needs no autoloader.

declare(strict_types=1);

namespace Acemq;

const MAX_BYTES = 32 << 20;

/** Makes a dead letter at once. Use it for a bad message, not for a business outcome. */
final class Rejected extends \RuntimeException
{
}

/**
 * A handler throws this when something that all messages need is down or busy.
 * Its message comes again after the delay, and loses no attempt.
 */
final class Unavailable extends \RuntimeException
{
    public function __construct(string $reason, public readonly float $seconds)
    {
        parent::__construct($reason);
    }
}

/** Like Unavailable, for a cause that concerns only this message. */
final class Postponed extends \RuntimeException
{
    public function __construct(string $reason, public readonly float $seconds)
    {
        parent::__construct($reason);
    }
}

/**
 * Only the handler's work in $db commits with the message's key. It must print nothing.
 *
 * Taking a connection means that a refused login fails the relay's probes too, and the messages wait.
 *
 * @param callable(\PDO, array<string, mixed>): void $handle
 */
function receive(string $consumer, \PDO $db, callable $handle): void
{
    http_response_code(500); // After exit or a fatal error, PHP could answer 200.
    try {
        [$status, $text] = answer($consumer, $db, $handle);
    } catch (Rejected $error) {
        [$status, $text] = [422, $error->getMessage()];
    } catch (Unavailable | Postponed $error) {
        header('Retry-After: ' . max(1, ceil($error->seconds)));
        [$status, $text] = [$error instanceof Unavailable ? 503 : 409, $error->getMessage()];
    } catch (\Throwable $error) {
        // The application's own exception handler could answer 401 or 422, which mean something else to the relay.
        error_log("could not handle a message for $consumer: $error");
        [$status, $text] = [500, 'see the log'];
    }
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
    $message = decode($body);
    if ($message['consumer'] !== $consumer) {
        return [401, "this route is for the consumer $consumer"];
    }

    // If the script ends before the commit, PDO rolls back.
    $db->beginTransaction();
    $claim = $db->prepare('SELECT acemq.idempotency_claim(?)');
    $claim->execute([$message['key']]);
    $state = $claim->fetchColumn();
    if ($state === 'in_progress') {
        throw new Postponed('another request holds the key', seconds: 5);
    }
    if ($state === 'claimed') {
        $handle($db, $message);
        // This fails if the handler has swallowed an error, after which a commit would silently roll back.
        $db->prepare('SELECT acemq.idempotency_confirm(?)')->execute([$message['key']]);
    }
    $db->commit();
    return [204, ''];
}

/**
 * A number that PHP would change as a float, such as 98765432109876.54, becomes a string.
 *
 * @return array<string, mixed>
 */
function decode(string $json): array
{
    // A pattern that steps over escapes fails at a million. So hide these two, by bytes that JSON cannot contain.
    $hidden = ['\\\\' => "\1", '\\"' => "\2"];
    $numberOutsideStrings = '/"[^"]*+"(*SKIP)(*FAIL)|-?\d[\d.eE+-]*/';
    $json = preg_replace_callback($numberOutsideStrings, function (array $match): string {
        [$number] = $match;
        return digits((string) ($number + 0)) === digits($number) ? $number : "\"$number\"";
    }, strtr($json, $hidden));
    $json = strtr($json, array_flip($hidden));
    return json_decode($json, true, flags: JSON_THROW_ON_ERROR | JSON_BIGINT_AS_STRING);
}

/** The significant digits of a number, such as "105" for "-0.01050e7". */
function digits(string $number): string
{
    return trim(preg_replace('/[-.]|e.*/i', '', $number), '0');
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
