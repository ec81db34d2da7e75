<?php

declare(strict_types=1);

namespace App\Controller;

/** Like Unavailable, for a cause that concerns only this message. */
final class Postponed extends \RuntimeException
{
    public function __construct(string $reason, public readonly float $seconds)
    {
        parent::__construct($reason);
    }
}
