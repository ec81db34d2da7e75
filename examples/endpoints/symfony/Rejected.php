<?php

declare(strict_types=1);

namespace App\Controller;

/** Makes a dead letter at once. Use it for a bad message, not for a business outcome. */
final class Rejected extends \RuntimeException
{
}
