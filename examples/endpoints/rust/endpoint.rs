//! Takes the messages that acemq-relay posts to an axum route, and handles each once.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use futures_util::FutureExt;
use serde::Deserialize;
use serde_json::value::RawValue;
use sqlx::{PgConnection, PgPool};
use standardwebhooks::Webhook;

/// For the route's `DefaultBodyLimit`, which is 2 MB otherwise.
pub const MAX_BYTES: usize = 32 << 20;

#[derive(Deserialize)]
#[allow(dead_code, reason = "a handler need not read them all")]
pub struct Message {
    pub consumer: String,
    pub key: String,
    pub id: Option<String>,
    pub r#type: String,
    pub version: i32,
    pub correlation_id: Option<String>,
    /// The JSON as it was sent, since a `Value` would round amounts.
    pub payload: Box<RawValue>,
}

/// The errors with which a handler chooses the answer, as in `bail!(Rejected(reason))`.
#[derive(Debug)]
#[allow(dead_code, reason = "a handler need not use them all")]
pub enum Refusal {
    /// Makes a dead letter at once. Use it for a bad message, not for a business outcome.
    Rejected(String),
    /// Something that all messages need is down or busy.
    /// This message comes again after the delay, and loses no attempt.
    Unavailable(String, Duration),
    /// The same, for a cause that concerns only this message.
    Postponed(String, Duration),
}

pub use Refusal::{Postponed, Rejected, Unavailable};

impl std::fmt::Display for Refusal {
    fn fmt(&self, formatter: &mut std::fmt::Formatter) -> std::fmt::Result {
        let (Rejected(reason) | Unavailable(reason, _) | Postponed(reason, _)) = self;
        formatter.write_str(reason)
    }
}

impl std::error::Error for Refusal {}

pub struct Endpoint {
    consumer: &'static str,
    pool: PgPool,
    webhook: Webhook,
}

impl Endpoint {
    pub fn new(consumer: &'static str, pool: PgPool) -> Result<Self> {
        // The library would accept an empty secret, with which anybody can sign.
        let secret = std::env::var("ACEMQ_ENDPOINT_SECRET").ok();
        let secret = secret
            .filter(|secret| secret.len() >= 32)
            .context("ACEMQ_ENDPOINT_SECRET is missing or too short")?;
        Ok(Self {
            consumer,
            pool,
            webhook: Webhook::new(&secret)?,
        })
    }

    /// Only the handler's work on its connection commits with the message's key.
    pub async fn receive(
        &self,
        headers: &HeaderMap,
        body: &[u8],
        handle: impl AsyncFnOnce(&mut PgConnection, &Message) -> Result<()>,
    ) -> Response {
        // After a panic, axum would close the connection without an answer.
        let answer = AssertUnwindSafe(self.answer(headers, body, handle))
            .catch_unwind()
            .await
            .unwrap_or_else(|_| Err(anyhow!("the handler has panicked")));
        answer.unwrap_or_else(|error| match error.downcast() {
            Ok(Rejected(reason)) => (StatusCode::UNPROCESSABLE_ENTITY, reason).into_response(),
            Ok(Unavailable(reason, delay)) => later(StatusCode::SERVICE_UNAVAILABLE, reason, delay),
            Ok(Postponed(reason, delay)) => later(StatusCode::CONFLICT, reason, delay),
            Err(error) => {
                eprintln!("could not handle a request: {error:#}");
                (StatusCode::INTERNAL_SERVER_ERROR, "see the log").into_response()
            }
        })
    }

    async fn answer(
        &self,
        headers: &HeaderMap,
        body: &[u8],
        handle: impl AsyncFnOnce(&mut PgConnection, &Message) -> Result<()>,
    ) -> Result<Response> {
        // Connect first, so that a refused login fails the relay's probes too, and the messages wait.
        let mut tx = self.pool.begin().await?;
        if self.webhook.verify(body, headers).is_err() {
            return Ok((StatusCode::UNAUTHORIZED, "wrong signature").into_response());
        }
        let message: Message = serde_json::from_slice(body)?;
        if message.consumer != self.consumer {
            let text = format!("this route is for the consumer {}", self.consumer);
            return Ok((StatusCode::UNAUTHORIZED, text).into_response());
        }
        let claim: String = sqlx::query_scalar("SELECT acemq.idempotency_claim($1)::text")
            .bind(&message.key)
            .fetch_one(&mut *tx)
            .await?;
        if claim == "in_progress" {
            let reason = "another request holds the key".into();
            bail!(Postponed(reason, Duration::from_secs(5)));
        }
        if claim == "claimed" {
            handle(&mut tx, &message).await?;
            // This fails if the handler has swallowed an error, after which a commit would silently roll back.
            sqlx::query("SELECT acemq.idempotency_confirm($1)")
                .bind(&message.key)
                .execute(&mut *tx)
                .await?;
        }
        tx.commit().await?;
        Ok(StatusCode::NO_CONTENT.into_response())
    }
}

fn later(status: StatusCode, reason: String, delay: Duration) -> Response {
    let seconds = delay.as_millis().div_ceil(1000).max(1);
    (status, [("Retry-After", seconds.to_string())], reason).into_response()
}
