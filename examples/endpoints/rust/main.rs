//! Keeps a copy of each sale.

mod endpoint;

use std::sync::Arc;

use anyhow::{Result, bail};
use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::HeaderMap;
use axum::response::Response;
use axum::routing::post;
use endpoint::{Endpoint, MAX_BYTES, Message, Rejected};
use serde::Deserialize;
use sqlx::{PgConnection, PgPool};

#[derive(Deserialize)]
struct Sale {
    id: i64,
    total: Option<i32>,
    revision: i64,
}

async fn handle(tx: &mut PgConnection, message: &Message) -> Result<()> {
    let kind = message.r#type.as_str();
    let sale = match (kind, Sale::deserialize(&*message.payload)) {
        ("order.placed" | "order.changed" | "order.deleted", Ok(sale)) => sale,
        _ => bail!(Rejected(format!("unknown message: {kind}"))),
    };
    sqlx::query(
        "INSERT INTO sale_copies (id, total, revision, deleted) VALUES ($1, $2, $3, $4)
         ON CONFLICT (id) DO UPDATE
         SET total = excluded.total, revision = excluded.revision, deleted = excluded.deleted
         WHERE sale_copies.revision < excluded.revision",
    )
    .bind(sale.id)
    .bind(sale.total)
    .bind(sale.revision)
    .bind(kind == "order.deleted")
    .execute(&mut *tx)
    .await?;
    sqlx::query(
        "SELECT acemq.outbox_add('', 'receipts', $1, message_id => $2, ordering_key => $3,
                                 correlation_id => $4)",
    )
    .bind(serde_json::json!({"id": sale.id, "revision": sale.revision}))
    .bind(format!("receipt-{}-{}", sale.id, sale.revision))
    .bind(format!("sale-{}", sale.id))
    .bind(&message.correlation_id)
    .execute(&mut *tx)
    .await?;
    Ok(())
}

async fn reports(endpoint: State<Arc<Endpoint>>, headers: HeaderMap, body: Bytes) -> Response {
    endpoint.receive(&headers, &body, handle).await
}

#[tokio::main]
async fn main() -> Result<()> {
    let pool = PgPool::connect_lazy(&std::env::var("DATABASE_URL")?)?;
    let route = post(reports)
        .layer(DefaultBodyLimit::max(MAX_BYTES))
        .with_state(Arc::new(Endpoint::new("reports", pool)?));
    let port = std::env::var("PORT").unwrap_or_else(|_| "8000".into());
    let listener = tokio::net::TcpListener::bind(format!("127.0.0.1:{port}")).await?;
    axum::serve(listener, Router::new().route("/acemq/reports", route)).await?;
    Ok(())
}
