"""The projects around the recipes of docs/stacks/php.md, with Debian's PHP, Symfony and Doctrine."""

import functools

from manual import code_block, edited
from stacks import Orm, Project, Route, Sender

PAGE = "stacks/php.md"
PLACE = code_block(PAGE, "php", containing="function place")
CONNECT = """
    $db = new PDO('pgsql:');
    $due = (new DateTimeImmutable('2040-01-15T12:00:00Z'))->setTimezone(new DateTimeZone('Asia/Tokyo'));
"""


def build(project: Project, recipe: str) -> str:
    failing = edited(recipe, "$db->commit();", "if ($total === 40) throw new Exception(); $db->commit();")
    project.write({"main.php": failing + CONNECT + """
        foreach ([10, 20, 30, 40] as $total) {
            try {
                place($db, $total, $due);
            } catch (Exception $error) {
                echo "failed $total {$error->getMessage()}\\n";
            }
        }"""})
    return "php main.php"


ADD = """->prepare("SELECT acemq.outbox_add"""
ORMS = [Orm("PDO", PLACE, functools.partial(edited, old=f"$db{ADD}", new=f"(new PDO('pgsql:')){ADD}"), build)]

# ---- a row's changes ----

# With display_errors, PHP would answer 200 to an error.
SERVE = ("PHP_CLI_SERVER_WORKERS=16 php -q -d display_errors=1 -d error_log=/dev/stderr -d log_errors=1"
         " -d post_max_size=0 -S 127.0.0.1:$PORT ")

SYMFONY = r"""<?php
    require 'Doctrine/DBAL/autoload.php';
    require 'Symfony/Bundle/FrameworkBundle/autoload.php';
    spl_autoload_register(function (string $class): void {
        $file = __DIR__ . '/' . strtr($class, ['App\\' => 'src/', '\\' => '/']) . '.php';
        is_file($file) && require $file;
    });

    use Doctrine\DBAL\{Connection, DriverManager};
    use Symfony\Bundle\FrameworkBundle\{FrameworkBundle, Kernel\MicroKernelTrait};
    use Symfony\Component\DependencyInjection\Loader\Configurator\ContainerConfigurator;
    use Symfony\Component\HttpFoundation\Request;
    use Symfony\Component\Routing\Loader\Configurator\RoutingConfigurator;

    class Kernel extends Symfony\Component\HttpKernel\Kernel
    {
        use MicroKernelTrait;

        public function registerBundles(): iterable
        {
            return [new FrameworkBundle()];
        }

        protected function configureContainer(ContainerConfigurator $container): void
        {
            $container->extension('framework', ['secret' => 'test', 'router' => ['utf8' => true]]);
            $services = $container->services()->defaults()->autowire()->autoconfigure();
            $services->set(Connection::class)->factory([DriverManager::class, 'getConnection'])
                ->args([['driver' => 'pdo_pgsql', 'user' => '%env(PGUSER)%', 'password' => '%env(PGPASSWORD)%',
                         'dbname' => '%env(PGDATABASE)%']]);
            $services->set(App\Controller\ReportsController::class);
        }

        protected function configureRoutes(RoutingConfigurator $routes): void
        {
            $routes->import(__DIR__ . '/src/Controller', 'annotation');
        }
    }

    (new Kernel('prod', false))->handle(Request::createFromGlobals())->send();
"""


def build_route(_project: Project) -> str:
    return SERVE + "reports.php"


def build_symfony_route(project: Project) -> str:
    project.run("mkdir -p src/Controller && mv *.php src/Controller")
    project.write({"index.php": SYMFONY})
    return SERVE + "index.php"


def lint(project: Project) -> None:
    project.run("phpcs --standard=PSR12 .")


def build_writer(project: Project, recipes: str) -> str:
    project.write({"main.php": recipes + CONNECT + """
        while (fscanf(STDIN, "%d %d", $id, $amount) === 2) {
            try {
                $id === 0 ? place($db, $amount, $due) : addToTotal($db, $id, $amount);
                echo "done\\n";
            } catch (OutOfBoundsException) {
                echo "failed\\n";
            }
        }"""})
    return "php main.php"


SWALLOW = "if (($sale['total'] ?? 0) === -1) { try { %s('SELECT 1 / 0'); } catch (\\Exception) { return; } } "
THROWS = r"""
    $print = fn ($amount) => is_string($amount) ? "\"$amount\"" : "$amount";
    match ($message['correlation_id']) {
        'login' => throw new \RuntimeException('cause: login', 401),
        'row' => throw new \RuntimeException('cause: row', 404),
        'invalid' => throw new \RuntimeException('cause: invalid', 422),
        'crash' => throw new \TypeError('cause: crash'),
        'amounts' => throw new Acemq\Rejected(implode(' ', array_map($print, $sale['amounts']))),
        'envelope' => throw new Acemq\Rejected("$message[id] $message[version] $message[type] envelope"),
        'notes' => throw new Acemq\Rejected(md5(implode($sale['notes']))),
        'rejected' => throw new Acemq\Rejected('no such customer'),
        'unavailable' => throw new Acemq\Unavailable('the provider is down', seconds: 29.5),
        'postponed' => throw new Acemq\Postponed('not yet', seconds: 86400),
        'overdue' => throw new Acemq\Postponed('not yet', seconds: -3),
        default => null,
    };
"""
STATUSES = "Acemq\\receive(", "set_exception_handler(fn ($error) => http_response_code($error->getCode() ?: 422));"
SYMFONY_THROWS = r"""
    match ($message['correlation_id']) {
        'login' => throw new \Symfony\Component\HttpKernel\Exception\UnauthorizedHttpException('Basic', 'cause: login'),
        'row' => throw new \Symfony\Component\HttpKernel\Exception\NotFoundHttpException('cause: row'),
        'invalid' =>
            throw new \Symfony\Component\HttpKernel\Exception\UnprocessableEntityHttpException('cause: invalid'),
        default => null,
    };
""" + THROWS.replace("Acemq\\", "")
ROUTES = [Route("PHP", PAGE, "php", build_route, ("$receipt = ", SWALLOW % "$db->query"), THROWS, lint, STATUSES),
          Route("Symfony", PAGE, "symfony", build_symfony_route,
                ("$receipt = ", SWALLOW % "$this->db->fetchOne"), SYMFONY_THROWS, lint)]
SENDERS = [Sender(ROUTES[0], PLACE + code_block(PAGE, "php", "Change a row"), build_writer,
                  ("revision + 1", "(SELECT revision + 1 FROM sales WHERE id = :id)"))]
