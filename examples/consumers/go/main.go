// This program keeps a copy of each sale, with pgx and amqp091-go. Change queue and handle for your own work.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	queue       = "reports"
	maxAttempts = 10
	retryDelay  = time.Second
	timeout     = 40 * time.Second
)

var (
	errBadData = errors.New("bad data")  // makes a dead letter at once
	errWait    = errors.New("waiting")   // costs no attempt
	errLate    = errors.New("timed out") // costs one from the second time on, since the first may be a failover
)

func handle(ctx context.Context, tx pgx.Tx, d amqp.Delivery) error {
	kind, version := d.Headers["x-acemq-type"], d.Headers["x-acemq-version"]
	known := kind == "order.placed" || kind == "order.changed" || kind == "order.deleted"
	if !known || fmt.Sprint(version) != "1" { // acemq sends an int32, and other clients any width
		return fmt.Errorf("%w: unknown message %v, version %v", errBadData, kind, version)
	}
	var sale struct { // a missing field stays nil, which the table allows only for the total of a deletion
		ID, Revision *int64
		Total        *int32
	}
	if err := json.Unmarshal(d.Body, &sale); err != nil {
		return fmt.Errorf("%w: %w", errBadData, err)
	}
	_, err := tx.Exec(ctx, `
		INSERT INTO sale_copies (id, total, revision, deleted) VALUES ($1, $2, $3, $4)
		ON CONFLICT (id) DO UPDATE
		SET total = excluded.total, revision = excluded.revision, deleted = excluded.deleted
		WHERE sale_copies.revision < excluded.revision`,
		sale.ID, sale.Total, sale.Revision, kind == "order.deleted")
	if err != nil {
		return err
	}
	_, err = tx.Exec(ctx, `
		SELECT acemq.outbox_add('', 'receipts', jsonb_build_object('id', $1::bigint, 'revision', $2::bigint),
			ordering_key => 'sale-' || $1, correlation_id => $3)`,
		sale.ID, sale.Revision, d.Headers["x-acemq-correlation"])
	return err
}

// handleOnce records the message's key with its work.
func handleOnce(ctx context.Context, tx pgx.Tx, d amqp.Delivery) error {
	if d.MessageId == "" { // without an id, a duplicate cannot be recognised
		return handle(ctx, tx, d)
	}
	key := queue + ":" + d.MessageId
	var claim string
	if err := tx.QueryRow(ctx, "SELECT acemq.idempotency_claim($1)", key).Scan(&claim); err != nil {
		return err
	}
	switch claim {
	case "duplicate":
		return nil
	case "in_progress":
		return fmt.Errorf("%w for another instance, which holds the key", errWait)
	}
	if err := handle(ctx, tx, d); err != nil {
		return err
	}
	_, err := tx.Exec(ctx, "SELECT acemq.idempotency_confirm($1)", key)
	return err
}

// attempt runs one transaction, and classifies the database's errors.
func attempt(ctx context.Context, db *pgxpool.Pool, d amqp.Delivery) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout) // a shutdown lets it finish
	defer cancel()
	conn, err := db.Acquire(ctx)
	if err != nil {
		return fmt.Errorf("%w for the database: %w", errWait, err)
	}
	defer conn.Release()
	hasBegun := false // a pooler accepts connections even while its server is away
	err = pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		hasBegun = true
		return handleOnce(ctx, tx, d)
	})
	switch {
	case err == nil:
		return nil
	case hasBegun && ctx.Err() != nil:
		db.Reset()
		return fmt.Errorf("%w: %w", errLate, err)
	case !hasBegun || conn.Conn().IsClosed() || hasState(err, "25006"): // unreachable or read-only
		db.Reset() // after a failover the connections may lead to the old primary
		return fmt.Errorf("%w for the database: %w", errWait, err)
	case hasState(err, "22", "23", "P0"): // an invalid value, a violated constraint or a RAISE
		return fmt.Errorf("%w: %w", errBadData, err)
	}
	return err
}

func hasState(err error, prefixes ...string) bool {
	var refusal *pgconn.PgError
	return errors.As(err, &refusal) &&
		slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(refusal.Code, prefix) })
}

// settle retries in place, so that no later message passes. The broker takes back what is left unsettled.
func settle(ctx context.Context, db *pgxpool.Pool, channel *amqp.Channel, d amqp.Delivery) error {
	attempts, wasLate := 0, false
	for ctx.Err() == nil && !channel.IsClosed() {
		err := attempt(ctx, db, d)
		if err == nil {
			return d.Ack(false)
		}
		log.Printf("could not handle message %q: %v", d.MessageId, err)
		if errors.Is(err, errLate) && !wasLate {
			wasLate = true
		} else if !errors.Is(err, errWait) {
			attempts++
		}
		if errors.Is(err, errBadData) || attempts == maxAttempts {
			return d.Reject(false)
		}
		time.Sleep(retryDelay)
	}
	return nil
}

// consume returns nil after SIGTERM, and an error if it loses the broker or its subscription.
func consume() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	db, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer db.Close()
	broker, err := amqp.Dial(os.Getenv("AMQP_URL"))
	if err != nil {
		return err
	}
	defer func() { _ = broker.Close() }()
	channel, err := broker.Channel()
	if err != nil {
		return err
	}
	if err := channel.Qos(1, 0, false); err != nil {
		return err
	}
	deliveries, err := channel.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	for {
		select {
		case <-ctx.Done():
			return channel.Close()
		case d, subscribed := <-deliveries:
			if !subscribed {
				return errors.New("the subscription has ended")
			}
			if err := settle(ctx, db, channel, d); err != nil {
				return err
			}
		}
	}
}

func main() {
	if err := consume(); err != nil {
		log.Fatal(err)
	}
}
