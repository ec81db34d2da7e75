//! Keeps a copy of each sale, with sqlx and lapin. Change `QUEUE` and `handle` for your own work.

use std::{env, fmt, time::Duration};

use anyhow::{Context, Result, anyhow};
use futures_util::StreamExt;
use lapin::options::{BasicAckOptions, BasicConsumeOptions, BasicQosOptions, BasicRejectOptions};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{ConnectionProperties, message::Delivery};
use serde::Deserialize;
use sqlx::{Connection, PgConnection, PgPool, postgres::PgPoolOptions};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, timeout, timeout_at};

const QUEUE: &str = "reports";
const MAX_ATTEMPTS: u32 = 10;
const RETRY_DELAY: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(40);

#[derive(Deserialize)]
struct Sale {
    id: i64,
    total: Option<i32>,
    revision: i64,
}

async fn handle(tx: &mut PgConnection, message: &Delivery) -> Result<()> {
    let kind = header(message, "x-acemq-type");
    let version = header(message, "x-acemq-version");
    let deleted = match (kind.as_deref(), version.as_deref()) {
        (Some("order.placed" | "order.changed"), Some("1")) => false,
        (Some("order.deleted"), Some("1")) => true,
        other => return Err(anyhow!("unknown message {other:?}").context(Failure::BadData)),
    };
    let sale: Sale = serde_json::from_slice(&message.data).context(Failure::BadData)?;
    sqlx::query(
        "INSERT INTO sale_copies (id, total, revision, deleted) VALUES ($1, $2, $3, $4)
         ON CONFLICT (id) DO UPDATE
         SET total = excluded.total, revision = excluded.revision, deleted = excluded.deleted
         WHERE sale_copies.revision < excluded.revision",
    )
    .bind(sale.id)
    .bind(sale.total)
    .bind(sale.revision)
    .bind(deleted)
    .execute(&mut *tx)
    .await?;
    sqlx::query(
        "SELECT acemq.outbox_add('', 'receipts', $1, ordering_key => $2, correlation_id => $3)",
    )
    .bind(serde_json::json!({"id": sale.id, "revision": sale.revision}))
    .bind(format!("sale-{}", sale.id))
    .bind(header(message, "x-acemq-correlation"))
    .execute(tx)
    .await?;
    Ok(())
}

/// A header as text. acemq sends the version in 32 bits, and other clients choose other widths.
fn header(message: &Delivery, name: &str) -> Option<String> {
    match message.properties.headers().as_ref()?.inner().get(name)? {
        AMQPValue::LongString(text) => Some(text.to_string()),
        AMQPValue::ShortShortInt(number) => Some(number.to_string()),
        AMQPValue::ShortInt(number) => Some(number.to_string()),
        AMQPValue::LongInt(number) => Some(number.to_string()),
        AMQPValue::LongLongInt(number) => Some(number.to_string()),
        _ => None,
    }
}

/// As an error's context, this says what to do. Any other error costs one attempt.
#[derive(Debug)]
enum Failure {
    /// The message becomes a dead letter at once.
    BadData,
    /// The message is tried again, which costs no attempt.
    Wait,
    /// This costs an attempt from the second time on, since the first may be a failover.
    TimedOut,
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        fmt::Debug::fmt(self, formatter)
    }
}

/// Commits the message's key with its work.
async fn handle_once(db: &mut PgConnection, message: &Delivery) -> Result<()> {
    let mut tx = db.begin().await?;
    // Without an id, a duplicate cannot be recognised.
    let id = message_id(message);
    if !id.is_empty() {
        let key = format!("{QUEUE}:{id}");
        let claim: String = sqlx::query_scalar("SELECT acemq.idempotency_claim($1)::text")
            .bind(&key)
            .fetch_one(&mut *tx)
            .await?;
        if claim == "duplicate" {
            return Ok(());
        }
        if claim != "claimed" {
            return Err(anyhow!("another instance holds the key").context(Failure::Wait));
        }
        sqlx::query("SELECT acemq.idempotency_confirm($1)")
            .bind(&key)
            .execute(&mut *tx)
            .await?;
    }
    handle(&mut tx, message).await?;
    Ok(tx.commit().await?)
}

fn message_id(message: &Delivery) -> &str {
    let id = message.properties.message_id();
    id.as_ref().map_or("", |id| id.as_str())
}

/// Runs one transaction, and classifies the database's errors.
async fn attempt(pool: &PgPool, message: &Delivery) -> Result<()> {
    let mut db = pool.acquire().await.context(Failure::Wait)?;
    let deadline = Instant::now() + TIMEOUT;
    let result = timeout_at(deadline, handle_once(&mut db, message)).await;
    let Err(error) = result.unwrap_or_else(|late| Err(late.into())) else {
        return Ok(());
    };
    let state = match error.downcast_ref() {
        Some(sqlx::Error::Database(refusal)) => refusal.code().unwrap_or_default(),
        _ => "".into(),
    };
    let ping = timeout_at(deadline, db.ping()).await;
    if Instant::now() >= deadline {
        db.close_on_drop();
        Err(error.context(Failure::TimedOut))
    } else if state == "25006" || !matches!(ping, Ok(Ok(()))) {
        // Read-only or unreachable. After a failover the connection may lead to the old primary.
        db.close_on_drop();
        Err(error.context(Failure::Wait))
    } else if matches!(state.get(..2), Some("22" | "23" | "P0")) {
        // An invalid value, a violated constraint or a RAISE.
        Err(error.context(Failure::BadData))
    } else {
        Err(error)
    }
}

/// Retries in place, so that no later message passes. The broker takes back what is left unsettled.
async fn settle(pool: &PgPool, message: &Delivery, is_running: impl Fn() -> bool) -> Result<()> {
    let (mut attempts, mut was_late) = (0, false);
    while is_running() {
        let Err(error) = attempt(pool, message).await else {
            message.ack(BasicAckOptions::default()).await?;
            break;
        };
        let id = message_id(message);
        eprintln!("could not handle message {id:?}: {error:#}");
        match error.downcast_ref() {
            Some(Failure::Wait) => {}
            Some(Failure::BadData) => attempts = MAX_ATTEMPTS,
            Some(Failure::TimedOut) if !was_late => was_late = true,
            _ => attempts += 1,
        }
        if attempts == MAX_ATTEMPTS {
            message
                .reject(BasicRejectOptions { requeue: false })
                .await?;
            break;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let mut sigterm = signal(SignalKind::terminate())?;
    let mut stop = tokio::spawn(async move { sigterm.recv().await });
    let pool = PgPoolOptions::new()
        .acquire_timeout(Duration::from_secs(5))
        // A pooler accepts connections even while its server is away.
        .after_connect(|db, _| Box::pin(db.ping()))
        .connect_lazy(&env::var("DATABASE_URL").context("DATABASE_URL")?)?;
    let url = env::var("AMQP_URL").context("AMQP_URL")?;
    let login = lapin::Connection::connect(&url, ConnectionProperties::default());
    let broker = timeout(TIMEOUT, login).await.context("no broker")??;
    let channel = broker.create_channel().await?;
    channel.basic_qos(1, BasicQosOptions::default()).await?;
    let options = BasicConsumeOptions::default();
    let mut messages = channel
        .basic_consume(QUEUE.into(), "".into(), options, FieldTable::default())
        .await?;
    loop {
        let message = tokio::select! {
            _ = &mut stop => break,
            next = messages.next() => next.context("the subscription has ended")??,
        };
        let is_running = || !stop.is_finished() && channel.status().connected();
        settle(&pool, &message, is_running).await?;
    }
    channel.close(200, "stopping".into()).await?;
    Ok(broker.close(200, "stopping".into()).await?)
}
