"""Settings that an application or its server may have, and that must change no result."""

from cluster import major_version

# From PostgreSQL 19 on, standard_conforming_strings cannot be turned off.
CONFORMING = "off" if major_version() < 19 else "on"

UNUSUAL = {
    "DateStyle": "SQL, DMY", "IntervalStyle": "sql_standard", "TimeZone": "Asia/Kolkata", "extra_float_digits": "-10",
    "bytea_output": "escape", "standard_conforming_strings": CONFORMING, "backslash_quote": "off", "array_nulls": "off",
    "transform_null_equals": "on", "quote_all_identifiers": "on", "row_security": "off",
    "search_path": "shadow, pg_catalog, public", "plpgsql.variable_conflict": "use_column",
    "plpgsql.extra_errors": "all", "plpgsql.check_asserts": "off", "plan_cache_mode": "force_generic_plan",
    "enable_indexscan": "off", "default_transaction_isolation": "serializable",
}

# What an application's schema might define ahead of pg_catalog.
SHADOW = """
    CREATE SCHEMA shadow;
    CREATE FUNCTION shadow.never(text, text) RETURNS boolean RETURN false;
    CREATE OPERATOR shadow.= (LEFTARG = text, RIGHTARG = text, FUNCTION = shadow.never);
    CREATE FUNCTION shadow.lower(text) RETURNS text RETURN 'shadow';
    CREATE FUNCTION shadow.now() RETURNS timestamptz RETURN timestamptz 'epoch';
    CREATE FUNCTION shadow.clock_timestamp() RETURNS timestamptz RETURN timestamptz 'epoch'"""
