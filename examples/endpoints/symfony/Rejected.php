<?php

declare(strict_types=1);

namespace App\Controller;

/** A handler throws this to make its message a dead letter at once. */
final class Rejected extends \RuntimeException
{
}
