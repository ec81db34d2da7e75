<?php

declare(strict_types=1);

namespace App\Controller;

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
