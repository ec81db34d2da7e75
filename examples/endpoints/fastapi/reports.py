"""Keeps a copy of each sale. Run it with `uvicorn reports:app`."""

import json
import os

from fastapi import FastAPI
from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine

from endpoint import Message, Rejected, endpoint


async def handle(db: AsyncSession, message: Message) -> None:
    sale = message["payload"]
    if message["type"] not in ("order.placed", "order.changed", "order.deleted") or sale is None:
        raise Rejected(f"unknown message: {message['type']}")
    await db.execute(text("""
        INSERT INTO sale_copies (id, total, revision, deleted) VALUES (:id, :total, :revision, :deleted)
        ON CONFLICT (id) DO UPDATE
        SET total = excluded.total, revision = excluded.revision, deleted = excluded.deleted
        WHERE sale_copies.revision < excluded.revision
    """), {"id": sale["id"], "total": sale.get("total"), "revision": sale["revision"],
           "deleted": message["type"] == "order.deleted"})
    receipt = json.dumps({"id": int(sale["id"]), "revision": int(sale["revision"])})
    await db.execute(
        text("SELECT acemq.outbox_add('', 'receipts', :receipt, message_id => :id, ordering_key => :key,"
             " correlation_id => :correlation)"),
        {"receipt": receipt, "id": f"receipt-{sale['id']}-{sale['revision']}", "key": f"sale-{sale['id']}",
         "correlation": message["correlation_id"]})


Session = async_sessionmaker(create_async_engine(os.environ["DATABASE_URL"]))
app = FastAPI()
app.include_router(endpoint("reports", Session, handle))
