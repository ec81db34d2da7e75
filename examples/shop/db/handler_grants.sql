-- What the handlers of 2_billing.sql may do. The role belongs to the server, so create it first.

GRANT SELECT ON rates TO shop_handlers;
GRANT INSERT ON invoices, mails TO shop_handlers;
SELECT acemq.grant_access('shop_handlers', 'consumer'), acemq.grant_access('shop_handlers', 'producer');
