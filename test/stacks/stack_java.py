"""The projects around the recipes of docs/stacks/java.md."""

import functools
import shlex

import jvm
import pins
from manual import code_block, edited
from stacks import PROGRAMS, RESET, Consumer, Orm, Route, Sender, Tool

PAGE = "stacks/java.md"
RESOURCES = "src/main/resources"
CALLBACK = f"{RESOURCES}/db/migration/afterMigrate.sql"
JPA_RECIPE = code_block(PAGE, "java", "Spring Data JPA")

SPRING_LOGIN = ("SPRING_DATASOURCE_URL=$JDBC_URL SPRING_DATASOURCE_USERNAME=$PGUSER"
                " SPRING_DATASOURCE_PASSWORD=$PGPASSWORD")
LIQUIBASE_LOGIN = ("LIQUIBASE_COMMAND_URL=$JDBC_URL LIQUIBASE_COMMAND_USERNAME=$PGUSER"
                   " LIQUIBASE_COMMAND_PASSWORD=$PGPASSWORD")

IMPORTS = """
    package shop;

    import static org.junit.jupiter.api.Assertions.*;

    import jakarta.persistence.*;
    import java.time.Instant;
    import java.util.Map;
    import org.junit.jupiter.api.Test;
    import org.springframework.beans.factory.annotation.Autowired;
    import org.springframework.boot.SpringApplication;
    import org.springframework.boot.autoconfigure.SpringBootApplication;
    import org.springframework.boot.test.context.SpringBootTest;
    import org.springframework.data.jpa.repository.*;
    import org.springframework.data.repository.Repository;
    import org.springframework.jdbc.core.simple.JdbcClient;
    import org.springframework.stereotype.Service;
    import org.springframework.transaction.IllegalTransactionStateException;
    import org.springframework.transaction.annotation.*;
    import tools.jackson.databind.json.JsonMapper;
"""

# The printed classes follow this text.
SHOP = IMPORTS + """
    @SpringBootApplication
    class Shop {
        public static void main(String[] args) {
            try (var context = SpringApplication.run(Shop.class, "--spring.jpa.hibernate.ddl-auto=validate")) {
                for (int total = 10; total <= 40; total += 10) {
                    try {
                        context.getBean(Checkout.class).place(total, Instant.parse("2040-01-15T12:00:00Z"));
                    } catch (Exception error) {
                        System.out.println("failed " + total + ": " + error);
                    }
                }
                assertThrows(IllegalTransactionStateException.class,
                             () -> context.getBean(Outbox.class).schedule(Instant.now(), "reminders", "{}"));
            }
        }
    }
"""

# An instance that exits once it is up.  Without Hibernate it starts in half the time.
INSTANCE = """
    package shop;

    import java.util.List;
    import org.flywaydb.core.Flyway;
    import org.springframework.boot.SpringApplication;
    import org.springframework.boot.autoconfigure.SpringBootApplication;

    @SpringBootApplication
    class Instance {
        public static void main(String[] args) {
            try (var context = SpringApplication.run(Instance.class, args)) {
                if (List.of(args).contains("clean")) {
                    context.getBean(Flyway.class).clean();
                }
            }
        }
    }
"""


def spring(profile, source):
    """The command that runs a class of this source."""
    return f"{SPRING_LOGIN} {shlex.join(jvm.java(profile, jvm.compiled(profile, source), RESOURCES))}"


def add_command(project, name, command):
    project.write({f"bin/{name}": f"#!/bin/bash\nset -o pipefail\n{command}\n"})
    project.environment["PATH"] = f"{project.directory}/bin:{project.environment['PATH']}"


def build_jpa(project, recipe):
    """The sale of 40 ends in a checked exception, after which Spring would commit by default."""
    recipe = edited(recipe, "Instant due) {", "Instant due) throws Exception {")
    recipe = edited(recipe, '"reminders", json);', '"reminders", json); if (total == 40) throw new Exception();')
    return spring("jpa", SHOP + recipe) + " shop.Shop"


def in_another_transaction(recipe):
    return edited(recipe, "String add(", "@Transactional(propagation = Propagation.REQUIRES_NEW) String add(")


def set_up_flyway(project):
    project.run(code_block(PAGE, "sh", "Install") + code_block(PAGE, "sh", "Reset"))
    project.write({CALLBACK: code_block(PAGE, "sql", "Flyway")})
    add_command(project, "instance", spring("flyway", INSTANCE) + ' shop.Instance "$@"')
    with_test = SHOP + JPA_RECIPE + code_block(PAGE, "java", "Test")
    add_command(project, "junit", spring("jpa,flyway", with_test) + ' org.junit.platform.console.ConsoleLauncher "$@"')


def flyway_migration(project, number, sql):
    return {f"{RESOURCES}/db/migration/V{number}__step.sql": sql}


def set_up_liquibase(project):
    project.write({"changelog.yaml": code_block(PAGE, "yaml") + "  - includeAll: {path: changes}\n",
                   "db/acemq_definitions.sql": code_block(PAGE, "sql", "Flyway")})
    add_command(project, "liquibase", f"{LIQUIBASE_LOGIN} {shlex.join(jvm.java('liquibase'))}"
                ' liquibase.integration.commandline.LiquibaseCommandLine --analytics-enabled=false "$@" 2>&1'
                " | sed '/^WARNING: License service not loaded/d'")  # The commercial edition's jar has that.


def liquibase_migration(project, number, sql):
    return {f"changes/{number}.yaml": f"""
        databaseChangeLog:
          - changeSet:
              id: step-{number}
              author: shop
              changes:
                - sqlFile: {{path: db/{number}.sql, encoding: UTF-8, splitStatements: false, stripComments: false}}
    """}


ORMS = [Orm("JPA", JPA_RECIPE, in_another_transaction, build_jpa)]

TOOLS = [
    Tool("Flyway", set_up_flyway, flyway_migration,
         deploy="instance\n" + code_block(PAGE, "sh", "Flyway"),
         reset="instance clean --spring.flyway.clean-disabled=false",
         test_database=code_block(PAGE, "sh", "Test")
         + "TEST_JDBC_URL=${JDBC_URL}_test junit execute --fail-if-no-tests -c shop.CheckoutTest",
         definitions=CALLBACK, at_start=True, prints=("changes", "warnings")),
    Tool("Liquibase", set_up_liquibase, liquibase_migration, code_block(PAGE, "sh", "Liquibase"), RESET,
         at_start=True, prints=("changes", "warnings")),
]

# ---- a row's changes ----

WRITER = IMPORTS + """
    @SpringBootApplication
    class Writer {
        public static void main(String[] args) {
            var context = SpringApplication.run(Writer.class, "--spring.datasource.hikari.maximum-pool-size=1");
            for (var input = new java.util.Scanner(System.in); input.hasNext();) {
                int id = input.nextInt(), amount = input.nextInt();
                try {
                    if (id == 0) {
                        context.getBean(Checkout.class).place(amount, Instant.now().plusSeconds(3600));
                    } else {
                        context.getBean(Corrections.class).addToTotal(id, amount);
                    }
                    System.out.println("done");
                } catch (Exception error) {
                    System.out.println("failed " + error);
                }
            }
        }
    }
"""


def build_writer(project, recipes):
    return spring("jpa", WRITER + recipes) + " shop.Writer"


def build_consumer(project, source, profile="jdbc,amqp"):
    settings = (PROGRAMS / "spring/application.properties").read_text(encoding="utf-8")
    settings = settings.replace("socketTimeout=40", "socketTimeout=${TIMEOUT_SECONDS:40}")
    project.write({f"{RESOURCES}/application.properties": edited(settings, "=5000", "=500")})
    source = edited(edited(source, "RETRY_MS = 1000", "RETRY_MS = 20"), "public class", "class")
    return spring(profile, source) + " reports.Reports"


def build_route(project, profile="jdbc,endpoint,security"):
    """Spring Security is set up as the examples' page says, so it refuses the page for errors."""
    project.write({"Application.java": """
        package reports;

        import org.springframework.security.config.Customizer;
        import org.springframework.security.config.annotation.web.builders.HttpSecurity;
        import org.springframework.security.web.SecurityFilterChain;

        @org.springframework.boot.autoconfigure.SpringBootApplication
        class Application {
            @org.springframework.context.annotation.Bean
            SecurityFilterChain security(HttpSecurity http) {
                return http
                    .authorizeHttpRequests(to -> to.requestMatchers("/acemq/**").permitAll()
                                                   .anyRequest().authenticated())
                    .csrf(csrf -> csrf.ignoringRequestMatchers("/acemq/**"))
                    .httpBasic(Customizer.withDefaults()).build();
            }

            public static void main(String[] args) {
                org.springframework.boot.SpringApplication.run(Application.class, args);
            }
        }
    """})
    project.run(f"javac -parameters -proc:none -cp '{project.use(pins.maven(profile))}/lib/*' -d classes *.java")
    return (f"{SPRING_LOGIN} {shlex.join(jvm.java(profile, 'classes'))} reports.Application"
            " --server.address=127.0.0.1 --server.port=$PORT --spring.datasource.hikari.connection-timeout=2000")


def lint(project, profile="jdbc,amqp"):
    jars = ":".join(map(str, project.use(pins.maven(profile)).glob("lib/*")))
    project.run(f"javac -Xlint:all,-classfile -Werror -proc:none -cp '{jars}' -d classes *.java")
    project.run(f"{shlex.join(jvm.java('pmd'))} net.sourceforge.pmd.cli.PmdCli check --no-progress --no-cache"
                f" --aux-classpath '{jars}' -R rulesets/java/quickstart.xml -d .")


PAUSE = "var receipt", "if (sale.total() == 0) java.util.concurrent.locks.LockSupport.parkNanos(%d_000_000_000L); "
# Hibernate's transactions fail with other exceptions than those of JDBC.
CONSUMERS = [Consumer("Spring", PAGE, "spring/Reports.java", build_consumer, PAUSE, lint),
             Consumer("Spring-JPA", PAGE, "spring/Reports.java", functools.partial(build_consumer, profile="jpa,amqp"),
                      PAUSE)]
SWALLOW = "var receipt", """if (Integer.valueOf(-1).equals(sale.total())) {
    try { db.sql("SELECT 1 / 0").query().singleValue(); } catch (RuntimeException error) { return; } }"""
THROWS = """
    switch (message.correlationId()) {
        case "login" -> throw new org.springframework.security.access.AccessDeniedException("cause: login");
        case "row", "invalid" -> throw new org.springframework.web.server.ResponseStatusException(
            "row".equals(message.correlationId()) ? 404 : 422, "cause: " + message.correlationId(), null);
        case "crash" -> throw new AssertionError("cause: crash");
        case "amounts" -> throw new Endpoint.Rejected(java.util.Arrays.toString(
            json.treeToValue(message.payload().get("amounts"), java.math.BigDecimal[].class)));
        case "envelope" -> throw new Endpoint.Rejected(
            message.id() + " " + message.version() + " " + message.type() + " " + message.correlationId());
        case "rejected" -> throw new Endpoint.Rejected("no such customer");
        case "unavailable" ->
            throw new Endpoint.Unavailable("the provider is down", java.time.Duration.ofMillis(29_500));
        case "postponed" -> throw new Endpoint.Postponed("not yet", java.time.Duration.ofDays(1));
        case "overdue" -> throw new Endpoint.Postponed("not yet", java.time.Duration.ofSeconds(-3));
        default -> { }
    }
"""
ROUTES = [Route("Spring", PAGE, "spring", build_route, SWALLOW, THROWS,
                functools.partial(lint, profile="jdbc,endpoint"))]
SENDERS = [Sender(CONSUMERS[0], JPA_RECIPE + code_block(PAGE, "java", "Change a row"), build_writer,
                  ("entities.refresh(", "entities.lock("))]
