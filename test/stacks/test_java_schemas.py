"""The recipe that generates schemas with victools, for what Jackson writes, and registers them with Flyway."""

import json
import re
import shlex

import pytest

import jvm
import pins
from consuming import call
from failures import error_of
from manual import code_block, edited
from stack_java import CALLBACK, PAGE, spring

pytestmark = [pytest.mark.long_only, pytest.mark.timeout(900)]

PROFILE = "flyway,victools"
RECIPE = code_block(PAGE, "java", "Generate schemas")
DEFINITIONS = code_block(PAGE, "sql", "Generate schemas")

# ---- the schemas ----

# The name of each field begins with "f", so that a test can rename it.
MODEL = """
    enum State%(n)s { NEW, PAID }
    record Tax%(n)s(BigDecimal fRate) {}
    record Line%(n)s(String fSku, int fCount, Tax%(n)s fTax) {}
    record Buyer%(n)s(String fName) {}
    record Gift%(n)s(String fText) {}
    record Stock%(n)s(Integer fLeft) {}
    record Order%(n)s(long fId, BigDecimal fFee, State%(n)s fState, Instant fPaidAt, Optional<String> fNote,
                      Buyer%(n)s fBuyer, List<Line%(n)s> fLines, Optional<Gift%(n)s> fGift,
                      Map<String, Stock%(n)s> fStock) {}
"""
FIELDS = re.findall(r"\bf[A-Z]\w+", MODEL)
CHANGES = {
    **{f"renamed {field}": (field, f"{field}2") for field in FIELDS},
    "added": ("long fId", "long fId, @Added String coupon"),
    "added in a list": ("int fCount", "int fCount, @Added Optional<Instant> shippedAt"),
    "added without the mark": ("long fId", "long fId, String coupon"),
    "removed": (" BigDecimal fFee,", ""),
    "another constant": ("NEW, PAID", "NEW, PAID, LOST"),
}
MODELS = {"first": MODEL, **{name: edited(MODEL, *change) for name, change in CHANGES.items()}}

SAMPLES = """
    enum Named { @com.fasterxml.jackson.annotation.JsonProperty("by-name") ONE }
    enum Valued { ONE; @com.fasterxml.jackson.annotation.JsonValue public String code() { return "by-value"; } }
    enum Printed { ONE; @Override public String toString() { return "by-text"; } }

    @tools.jackson.databind.annotation.JsonNaming(tools.jackson.databind.PropertyNamingStrategies.SnakeCaseStrategy.class)
    record Snake(List<String> innerList) {}

    record Values(Named named, Valued valued, Printed printed, OffsetDateTime offset, ZonedDateTime zoned,
                  LocalDateTime local, LocalDate day, LocalTime time, OffsetTime offsetTime, Duration duration,
                  Period period, Year year, YearMonth yearMonth, MonthDay monthDay, Month month, DayOfWeek weekday,
                  ZoneId zone, Date date, UUID uuid, Currency currency, Locale locale, byte[] bytes, JsonNode tree,
                  Set<String> tags, Optional<List<String>> names, List<Optional<State0>> states,
                  Map<String, BigDecimal> prices, Map<String, Object> extras, List<Snake> snakes,
                  @com.fasterxml.jackson.annotation.JsonProperty("other_name") String renamed,
                  @com.fasterxml.jackson.annotation.JsonIgnore String hidden) {}

    class Samples {
        public static void main(String[] args) throws Exception {
            var mapper = JsonMapper.builder().build();
            var time = ZonedDateTime.parse("2040-01-15T12:00:00.123456789+01:00[Europe/Berlin]");
            var full = new Order0(1, new BigDecimal("98765432109876.54"), State0.PAID, time.toInstant(),
                Optional.of("thanks"), new Buyer0("Ann"), List.of(new Line0("a", 2, new Tax0(new BigDecimal("1E+3")))),
                Optional.of(new Gift0("for you")), Map.of("a", new Stock0(3)));
            var hollow = new Order0(2, null, null, null, Optional.empty(), new Buyer0(null),
                Arrays.asList(null, new Line0(null, 0, null), new Line0("a", 1, new Tax0(null))), Optional.empty(),
                Collections.singletonMap("a", null));
            var empty = new Order0(3, null, null, null, null, null, null, null, null);
            var values = new Values(Named.ONE, Valued.ONE, Printed.ONE, time.toOffsetDateTime(), time,
                time.toLocalDateTime(), time.toLocalDate(), LocalTime.NOON, OffsetTime.parse("12:00+01:00"),
                Duration.ofSeconds(90), Period.ofDays(1), Year.from(time), YearMonth.from(time), MonthDay.from(time),
                time.getMonth(), time.getDayOfWeek(), time.getZone(), new Date(0), new UUID(1, 2),
                Currency.getInstance("EUR"), Locale.US, new byte[] {1}, mapper.readTree("[1]"), Set.of("a"),
                Optional.of(Arrays.asList("a", null)), List.of(Optional.empty(), Optional.of(State0.NEW)),
                Collections.singletonMap("a", null), Map.of("a", List.of(1)),
                List.of(new Snake(Arrays.asList("a", null))), "r", "h");
            var noValues = Values.class.getDeclaredConstructors()[0]
                .newInstance(new Object[Values.class.getRecordComponents().length]);

            var recipe = Schemas.generator(mapper);
            var defaults = new SchemaGenerator(
                new SchemaGeneratorConfigBuilder(SchemaVersion.DRAFT_2020_12, OptionPreset.PLAIN_JSON).build());
            var orders = List.<Class<?>>of(%s);
            System.out.println(mapper.writeValueAsString(Map.of(
                "recipe", orders.stream().map(order -> recipe.generateSchema(order).toString()).toList(),
                "defaults", orders.stream().map(order -> defaults.generateSchema(order).toString()).toList(),
                "orders", List.of(full, hollow, empty).stream().map(mapper::writeValueAsString).toList(),
                "schema of values", recipe.generateSchema(Values.class).toString(),
                "values", List.of(values, noValues).stream().map(mapper::writeValueAsString).toList())));
        }
    }
""" % ", ".join(f"Order{number}.class" for number in range(len(MODELS)))


@pytest.fixture(scope="module")
def written(tmp_path_factory):
    """The texts that victools and Jackson write.  "recipe" and "defaults" have the schema of each of MODELS."""
    models = "".join(model % {"n": number} for number, model in enumerate(MODELS.values()))
    command = [*jvm.java(PROFILE, jvm.compiled(PROFILE, RECIPE + models + SAMPLES)), "Samples"]
    output = pins.shell(shlex.join(command), tmp_path_factory.mktemp("samples"), pins.maven(PROFILE).environment)
    texts = json.loads(output.splitlines()[-1])
    return texts | {name: dict(zip(MODELS, texts[name], strict=True)) for name in ("recipe", "defaults")}


def register(db, subject, version, schema):
    call(db, "schema_set_compatibility", subject, "full")
    call(db, "schema_register_as", subject, version, "json-schema", schema)


def add(db, subject, payload, version=1):
    call(db, "outbox_add", "orders", subject, payload, version=version)


def test_all_that_jackson_writes_is_accepted(module_db, written):
    register(module_db, "order", 1, written["recipe"]["first"])
    register(module_db, "values", 1, written["schema of values"])
    for subject, payloads in ("order", written["orders"]), ("values", written["values"]):
        for payload in payloads:
            add(module_db, subject, payload)
    assert set(json.loads(written["values"][1]).values()) == {None}


@pytest.mark.parametrize("right, wrong", [
    *((f'"{field}"', '"other"') for field in FIELDS),
    ('"fId":1', '"fId":null'), ("98765432109876.54", '"much"'), ('"PAID"', '"LOST"'), ("2040-01-15", "2040-02-30")])
def test_a_wrong_payload_is_refused(module_db, written, right, wrong):
    register(module_db, "order", 1, written["recipe"]["first"])
    assert error_of(add, module_db, "order", edited(written["orders"][0], right, wrong)).pgcode == "22023"


@pytest.mark.parametrize("change", CHANGES)
def test_only_a_marked_field_can_be_added(module_db, written, change):
    subject = change.replace(" ", ".")
    register(module_db, subject, 1, written["recipe"]["first"])
    if change in ("added", "added in a list"):
        register(module_db, subject, 2, written["recipe"][change])
        add(module_db, subject, written["orders"][0], version=2)
    else:
        error = error_of(register, module_db, subject, 2, written["recipe"][change])
        assert error.pgcode == "AQ009" and "cannot decide" not in str(error)


def test_the_defaults_of_victools_pass_a_rename_and_refuse_null(module_db, written):
    register(module_db, "by.default", 1, written["defaults"]["first"])
    register(module_db, "by.default", 2, written["defaults"]["renamed fFee"])
    add(module_db, "by.default", written["orders"][0])
    assert error_of(add, module_db, "by.default", written["orders"][1]).pgcode == "22023"


# ---- Flyway ----

INSTANCE = """
    @org.springframework.boot.autoconfigure.SpringBootApplication
    class Instance {
        public static void main(String[] args) {
            org.springframework.boot.SpringApplication.run(Instance.class, args).close();
        }
    }
"""
SECOND_VERSION = 'versions.add(new Version("order.paid", 2, generator.generateSchema(OrderPaidV2.class)));'
WITH_QUOTES = """
    @com.fasterxml.jackson.annotation.JsonClassDescription("It's 5 \\u20ac; $$ ${x}") record OrderPaidV2"""


def start(project, recipe, succeeds=True):
    command = spring(PROFILE, "package shop;\n" + recipe + INSTANCE)
    return project.run(f"{command} shop.Instance --spring.flyway.placeholders.own=kept", succeeds)


def test_each_start_registers_the_schemas_although_no_file_of_flyway_changes(project, shop):
    def versions():
        return shop.value("SELECT array_agg(schema_version ORDER BY id) FROM acemq.schema_registry")

    project.run(code_block(PAGE, "sh", "Install"))
    project.write({CALLBACK: DEFINITIONS + "SELECT '${own}';\n"})
    first_release = edited(RECIPE, SECOND_VERSION, "")
    start(project, first_release)
    assert versions() == [1]

    renamed = edited(RECIPE, "BigDecimal fee, Instant paidAt, @Added", "BigDecimal feeCents, Instant paidAt, @Added")
    assert "AQ009" in start(project, renamed, succeeds=False)
    edited_in_place = edited(first_release, "Instant paidAt) {}", "Instant paidAt, @Added String coupon) {}")
    assert "23505" in start(project, edited_in_place, succeeds=False)
    assert versions() == [1]

    start(project, edited(RECIPE, "record OrderPaidV2", WITH_QUOTES))
    assert versions() == [1, 2]
    assert "It's 5 €; $$ ${x}" in shop.value("SELECT definition FROM acemq.schema_registry WHERE schema_version = 2")
    add(shop, "order.paid", '{"id": 1, "fee": null, "paidAt": null, "coupon": null}', version=2)

    after_the_release = call(shop, "definitions")
    start(project, first_release)
    assert call(shop, "definitions") == after_the_release

    project.write({CALLBACK: edited(DEFINITIONS, "('shop', 1)", "('shop', 2)")})
    start(project, first_release)
    assert call(shop, "definitions").count("schema_register_as") == after_the_release.count("schema_register_as") - 1
