"""A setting whose prefix is misspelt is stored without an error, so the doctor names it."""

import pytest

from doctor import await_clean_doctor, findings


@pytest.mark.extension_only("the plain SQL install keeps its settings in a table")
def test_a_misspelt_prefix_is_named_without_its_value(db):
    db.sql(f"""ALTER DATABASE {db.name} SET acmeq.url = 'amqp://user:s3cret@localhost';
               ALTER ROLE CURRENT_USER IN DATABASE {db.name} SET aceq.idempotency_retention = '7d';
               ALTER DATABASE {db.name} SET acme.url = 'x'; ALTER DATABASE {db.name} SET app.url = 'x';
               ALTER DATABASE {db.name} SET acmeq.tenant = 'x'""")
    assert findings(db)["setting names"] == "aceq.idempotency_retention is ignored; acmeq.url is ignored"
    db.sql(f"ALTER DATABASE {db.name} RESET acmeq.url; ALTER ROLE CURRENT_USER IN DATABASE {db.name} RESET ALL")
    await_clean_doctor(db)
