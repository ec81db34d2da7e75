"""Keeps a copy of each sale. Add path("", include("shop.reports")) to your urlpatterns."""

import json

from django.db import connection
from django.urls import path

from .endpoint import Message, Rejected, endpoint


def handle(message: Message) -> None:
    sale = message["payload"]
    if message["type"] not in ("order.placed", "order.changed", "order.deleted") or sale is None:
        raise Rejected(f"unknown message: {message['type']}")
    with connection.cursor() as cursor:
        cursor.execute("""
            INSERT INTO sale_copies (id, total, revision, deleted) VALUES (%s, %s, %s, %s)
            ON CONFLICT (id) DO UPDATE
            SET total = excluded.total, revision = excluded.revision, deleted = excluded.deleted
            WHERE sale_copies.revision < excluded.revision
        """, [sale["id"], sale.get("total"), sale["revision"], message["type"] == "order.deleted"])
        receipt = json.dumps({"id": int(sale["id"]), "revision": int(sale["revision"])})
        cursor.execute(
            "SELECT acemq.outbox_add('', 'receipts', %s, message_id => %s, ordering_key => %s, correlation_id => %s)",
            [receipt, f"receipt-{sale['id']}-{sale['revision']}", f"sale-{sale['id']}", message["correlation_id"]])


urlpatterns = [path("acemq/reports", endpoint("reports", handle))]
