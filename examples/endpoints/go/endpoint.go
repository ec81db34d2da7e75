package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net/http"
	"os"
	"runtime/debug"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"
)

const maxBytes = 32 << 20

// Message is the body of a request from acemq-relay.
// Decode the payload's amounts into json.Number or a decimal type, since float64 and any would round them.
type Message struct {
	Consumer      string          `json:"consumer"`
	Key           string          `json:"key"`
	ID            *string         `json:"id"`
	Type          string          `json:"type"`
	Version       int             `json:"version"`
	CorrelationID *string         `json:"correlation_id"`
	Payload       json.RawMessage `json:"payload"`
}

// Handler does a message's work. Only what it does in tx commits with the message's key.
// The context ends when the relay stops waiting.
type Handler func(ctx context.Context, tx pgx.Tx, message Message) error

// ErrRejected, wrapped in a handler's error, makes the message a dead letter at once.
// Use it for a bad message, not for a business outcome.
var ErrRejected = errors.New("rejected")

// Unavailable is a handler's error when something that all messages need is down or busy.
// The message comes again after the delay, and loses no attempt.
func Unavailable(reason string, delay time.Duration) error {
	return &laterError{http.StatusServiceUnavailable, reason, delay}
}

// Postponed is like Unavailable, for a cause that concerns only this message.
func Postponed(reason string, delay time.Duration) error {
	return &laterError{http.StatusConflict, reason, delay}
}

type laterError struct {
	status int
	reason string
	delay  time.Duration
}

func (e *laterError) Error() string { return e.reason }

// Endpoint makes a route that takes the messages which acemq-relay posts, and handles each once.
func Endpoint(consumer string, pool *pgxpool.Pool, handle Handler) (http.HandlerFunc, error) {
	webhook, err := standardwebhooks.NewWebhook(os.Getenv("ACEMQ_ENDPOINT_SECRET"))
	if err != nil {
		return nil, err
	}
	return func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBytes))
		if err != nil {
			http.Error(w, "the message is too large or incomplete", http.StatusRequestEntityTooLarge)
			return
		}
		// Connect first, so that a refused login fails the relay's probes too, and the messages wait.
		db, err := pool.Acquire(r.Context())
		if err != nil {
			slog.Error("could not connect to the database", "error", err)
			http.Error(w, "could not connect to the database", http.StatusServiceUnavailable)
			return
		}
		defer db.Release()
		if webhook.Verify(body, r.Header) != nil {
			http.Error(w, "wrong signature", http.StatusUnauthorized)
			return
		}
		var message Message
		if err := json.Unmarshal(body, &message); err != nil {
			slog.Error("could not read a message", "error", err)
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		if message.Consumer != consumer {
			http.Error(w, "this route is for the consumer "+consumer, http.StatusUnauthorized)
			return
		}
		err = handleOnce(r.Context(), db, message, handle)
		switch later, isLater := errors.AsType[*laterError](err); {
		case isLater:
			w.Header().Set("Retry-After", strconv.Itoa(max(1, int(math.Ceil(later.delay.Seconds())))))
			http.Error(w, err.Error(), later.status)
		case errors.Is(err, ErrRejected):
			http.Error(w, err.Error(), http.StatusUnprocessableEntity)
		case err != nil:
			slog.Error("could not handle a message", "key", message.Key, "error", err)
			http.Error(w, err.Error(), http.StatusInternalServerError)
		default:
			w.WriteHeader(http.StatusNoContent)
		}
	}, nil
}

func handleOnce(ctx context.Context, db *pgxpool.Conn, message Message, handle Handler) (err error) {
	// After a panic, net/http would close the connection, and a middleware could answer anything.
	defer func() {
		if cause := recover(); cause != nil {
			slog.Error("a handler has panicked", "key", message.Key, "stack", string(debug.Stack()))
			err = fmt.Errorf("panic: %v", cause)
		}
	}()
	return pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
		var claim string
		err := tx.QueryRow(ctx, "SELECT acemq.idempotency_claim($1)", message.Key).Scan(&claim)
		if err != nil || claim == "duplicate" {
			return err
		}
		if claim != "claimed" {
			return Postponed("another request holds the key", 5*time.Second)
		}
		if err := handle(ctx, tx, message); err != nil {
			return err
		}
		_, err = tx.Exec(ctx, "SELECT acemq.idempotency_confirm($1)", message.Key)
		return err
	})
}
