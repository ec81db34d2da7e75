"""The sender's migrations for the scenario of docs/views/copies.md, in each of the two ways to publish.

The page prints those for state_define.  Those for state_trigger are what the manual of 1.3.0 told its users to run.
"""

from manual import edited
from order_services import printed

VIEW = printed("CREATE VIEW", "Publish a view").partition("SELECT acemq.state_define")[0]
HANDLER = printed("TABLE order_copies (").partition("CREATE FUNCTION")[2].partition("SELECT acemq.")[0]
ADD_TO_THE_COPY = "ALTER TABLE order_copies ADD customer text; CREATE OR REPLACE FUNCTION" + edited(
    HANDLER, "seats = excluded.seats,", "seats = excluded.seats, customer = excluded.customer,")
SECOND_VIEW = """
    CREATE VIEW order_state_v2 AS
    SELECT id, (total * 100)::bigint AS cents, (SELECT sum(seats) FROM lines WHERE order_id = o.id) AS seats
    FROM orders o WHERE NOT draft;
    SELECT acemq.declare_exchange('orders.v2', unroutable => 'drop');
"""


class StateDefine:
    publish = printed("CREATE VIEW", "Publish a view") + "CREATE ROLE shop_app LOGIN"
    add_the_customer = printed("CREATE OR REPLACE VIEW")
    define = add_the_customer.partition("NOT draft;")[2].partition("COMMIT")[0]
    view = add_the_customer.removeprefix("BEGIN;").partition(define)[0]
    change_a_type = ["DROP VIEW order_state", "ALTER TABLE lines ALTER seats TYPE bigint", view, define]
    after_truncate = printed("state_refresh", "Writes that fire no trigger")  # it saves the wait for the relay
    add_a_version = SECOND_VIEW + """
        SELECT acemq.state_define('orders.v2', 'order', 'order_state_v2', version => 2,
            tables => '{"orders": "SELECT changed.id", "lines": "SELECT changed.order_id"}')"""


class StateTrigger:
    publish = VIEW + printed("CONSTRAINT TRIGGER")
    add_the_customer = """
        BEGIN;
        CREATE TABLE customer_locks (id bigint PRIMARY KEY);

        CREATE FUNCTION lock_customer() RETURNS trigger LANGUAGE plpgsql
        SECURITY DEFINER SET search_path = public, pg_temp AS $$
        BEGIN
            IF NEW.customer_id IS NOT NULL AND (NEW.id, NEW.customer_id) IS DISTINCT FROM (OLD.id, OLD.customer_id) THEN
                INSERT INTO customer_locks VALUES (NEW.customer_id) ON CONFLICT (id) DO UPDATE SET id = excluded.id;
            END IF;
            RETURN NULL;
        END $$;
        CREATE TRIGGER lock_customer AFTER INSERT OR UPDATE ON orders FOR EACH ROW EXECUTE FUNCTION lock_customer();

        CREATE FUNCTION publish_customer() RETURNS trigger LANGUAGE plpgsql
        SECURITY DEFINER SET search_path = public, pg_temp SET row_security = off AS $$
        BEGIN
            INSERT INTO customer_locks VALUES (NEW.id) ON CONFLICT (id) DO UPDATE SET id = excluded.id;
            PERFORM acemq.state_add('orders', 'order', 'order_state', id)
            FROM orders WHERE customer_id = NEW.id ORDER BY id;
            RETURN NULL;
        END $$;
        CREATE CONSTRAINT TRIGGER publish AFTER UPDATE ON customers INITIALLY DEFERRED
        FOR EACH ROW WHEN (OLD.name IS DISTINCT FROM NEW.name) EXECUTE FUNCTION publish_customer();
        REVOKE ALL ON FUNCTION lock_customer, publish_customer FROM PUBLIC;

        CREATE OR REPLACE VIEW order_state AS
        SELECT id, total, (SELECT json_agg(seats ORDER BY l.id) FROM lines l WHERE order_id = o.id) AS seats,
               (SELECT name FROM customers c WHERE c.id = o.customer_id) AS customer
        FROM orders o WHERE NOT draft;
        COMMIT;

        CALL acemq.state_send_all('orders', 'order', 'order_state');"""
    change_a_type = ["""
        BEGIN;
        LOCK customers, orders, lines;
        DROP VIEW order_state;
        ALTER TABLE lines ALTER seats TYPE bigint;
        CREATE VIEW order_state AS
        SELECT id, total, (SELECT json_agg(seats ORDER BY l.id) FROM lines l WHERE order_id = o.id) AS seats,
               (SELECT name FROM customers c WHERE c.id = o.customer_id) AS customer
        FROM orders o WHERE NOT draft;
        GRANT SELECT ON order_state TO shop_app;
        COMMIT;"""]
    after_truncate = "CALL acemq.state_send_all('orders', 'order', 'order_state')"
    add_a_version = SECOND_VIEW + """
        GRANT SELECT ON order_state_v2 TO shop_app;
        CREATE CONSTRAINT TRIGGER publish_v2 AFTER INSERT OR UPDATE OR DELETE ON orders INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION acemq.state_trigger('orders.v2', 'order', 'order_state_v2', 'id', 2);
        CREATE CONSTRAINT TRIGGER publish_v2 AFTER INSERT OR UPDATE OR DELETE ON lines INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION acemq.state_trigger('orders.v2', 'order', 'order_state_v2', 'order_id', 2)"""
