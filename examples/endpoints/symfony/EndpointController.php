<?php

declare(strict_types=1);

namespace App\Controller;

use Doctrine\DBAL\Connection;
use Psr\Log\LoggerInterface;
use Symfony\Component\HttpFoundation\Request;
use Symfony\Component\HttpFoundation\Response;
use Symfony\Contracts\Service\Attribute\Required;

/** Takes the messages that acemq-relay posts, and handles each once. */
abstract class EndpointController
{
    private const MAX_BYTES = 32 << 20;

    #[Required]
    public LoggerInterface $endpointLogger;

    public function __construct(protected readonly Connection $db)
    {
    }

    /**
     * Only its work in $this->db commits with the message's key, so flush an entity manager before you return.
     *
     * @param array<string, mixed> $message
     * @throws Rejected to make the message a dead letter at once
     * @throws Unavailable|Postponed to get it again later
     */
    abstract protected function handle(array $message): void;

    protected function receive(string $consumer, Request $request): Response
    {
        try {
            return $this->answer($consumer, $request);
        } catch (Rejected $error) {
            return self::refuse(422, $error->getMessage());
        } catch (Unavailable | Postponed $error) {
            $headers = ['Retry-After' => (string) max(1, ceil($error->seconds))];
            return self::refuse($error instanceof Unavailable ? 503 : 409, $error->getMessage(), $headers);
        } catch (\Throwable $error) {
            // Symfony would answer some errors with 401, 404 or 422, which mean something else to the relay.
            $this->endpointLogger->error(
                'could not handle a message for {consumer}: {reason}',
                ['consumer' => $consumer, 'reason' => $error->getMessage(), 'exception' => $error],
            );
            return self::refuse(500, 'see the log');
        }
    }

    private function answer(string $consumer, Request $request): Response
    {
        $body = stream_get_contents($request->getContent(true), self::MAX_BYTES + 1);
        if (strlen($body) > self::MAX_BYTES) {
            return self::refuse(413, 'the message is too large');
        }
        // Connect first, so that a refused login fails the relay's probes too, and the messages wait.
        $this->db->getNativeConnection();
        if (!self::isSigned($request, $body)) {
            return self::refuse(401, 'wrong signature');
        }
        $message = self::decode($body);
        if ($message['consumer'] !== $consumer) {
            return self::refuse(401, "this route is for the consumer $consumer");
        }
        $this->db->transactional(fn () => $this->handleOnce($message));
        return new Response(status: 204);
    }

    /** @param array<string, mixed> $message */
    private function handleOnce(array $message): void
    {
        $claim = $this->db->fetchOne('SELECT acemq.idempotency_claim(?)', [$message['key']]);
        if ($claim === 'in_progress') {
            throw new Postponed('another request holds the key', seconds: 5);
        }
        if ($claim === 'claimed') {
            $this->handle($message);
            // This fails if the handler has swallowed an error, after which a commit would silently roll back.
            $this->db->executeQuery('SELECT acemq.idempotency_confirm(?)', [$message['key']]);
        }
    }

    /**
     * A number that PHP would change as a float, such as 98765432109876.54, becomes a string.
     *
     * @return array<string, mixed>
     */
    private static function decode(string $json): array
    {
        // A pattern that steps over escapes fails at a million. So hide these two, by bytes that JSON cannot contain.
        $hidden = ['\\\\' => "\1", '\\"' => "\2"];
        $numberOutsideStrings = '/"[^"]*+"(*SKIP)(*FAIL)|-?\d[\d.eE+-]*/';
        $json = preg_replace_callback($numberOutsideStrings, function (array $match): string {
            [$number] = $match;
            return self::digits((string) ($number + 0)) === self::digits($number) ? $number : "\"$number\"";
        }, strtr($json, $hidden));
        $json = strtr($json, array_flip($hidden));
        return json_decode($json, true, flags: JSON_THROW_ON_ERROR | JSON_BIGINT_AS_STRING);
    }

    /** The significant digits of a number, such as "105" for "-0.01050e7". */
    private static function digits(string $number): string
    {
        return trim(preg_replace('/[-.]|e.*/i', '', $number), '0');
    }

    /** As in Standard Webhooks, whose header can list several signatures. */
    private static function isSigned(Request $request, string $body): bool
    {
        $secret = base64_decode(str_replace('whsec_', '', $_SERVER['ACEMQ_ENDPOINT_SECRET']
            ?? (string) getenv('ACEMQ_ENDPOINT_SECRET')));
        if (strlen($secret) < 24) {
            throw new \LogicException('ACEMQ_ENDPOINT_SECRET is missing or too short');
        }
        $id = $request->headers->get('webhook-id', '');
        $sent = $request->headers->get('webhook-timestamp', '');
        $given = explode(' ', $request->headers->get('webhook-signature', ''));
        $expected = 'v1,' . base64_encode(hash_hmac('sha256', "$id.$sent.$body", $secret, true));
        return abs(time() - (int) $sent) <= 300 && array_filter($given, fn ($one) => hash_equals($expected, $one));
    }

    /** @param array<string, string> $headers */
    private static function refuse(int $status, string $text, array $headers = []): Response
    {
        return new Response($text, $status, ['Content-Type' => 'text/plain'] + $headers);
    }
}
