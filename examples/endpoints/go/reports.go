// This program keeps a copy of each sale.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

type sale struct {
	ID       int64  `json:"id"`
	Total    *int32 `json:"total"`
	Revision int64  `json:"revision"`
}

func handle(ctx context.Context, tx pgx.Tx, message Message) error {
	var sale *sale
	isKnown := slices.Contains([]string{"order.placed", "order.changed", "order.deleted"}, message.Type)
	if !isKnown || json.Unmarshal(message.Payload, &sale) != nil || sale == nil {
		return fmt.Errorf("%w: unknown message: %s", ErrRejected, message.Type)
	}
	_, err := tx.Exec(ctx, `
		INSERT INTO sale_copies (id, total, revision, deleted) VALUES ($1, $2, $3, $4)
		ON CONFLICT (id) DO UPDATE
		SET total = excluded.total, revision = excluded.revision, deleted = excluded.deleted
		WHERE sale_copies.revision < excluded.revision`,
		sale.ID, sale.Total, sale.Revision, message.Type == "order.deleted")
	if err != nil {
		return err
	}
	receipt := fmt.Sprintf(`{"id": %d, "revision": %d}`, sale.ID, sale.Revision)
	_, err = tx.Exec(ctx,
		"SELECT acemq.outbox_add('', 'receipts', $1, message_id => $2, ordering_key => $3, correlation_id => $4)",
		receipt, fmt.Sprintf("receipt-%d-%d", sale.ID, sale.Revision), fmt.Sprintf("sale-%d", sale.ID),
		message.CorrelationID)
	return err
}

func main() {
	pool, err := pgxpool.New(context.Background(), os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	reports, err := Endpoint("reports", pool, handle)
	if err != nil {
		log.Fatal(err)
	}
	http.Handle("POST /acemq/reports", reports)
	log.Fatal(http.ListenAndServe("127.0.0.1:"+cmp.Or(os.Getenv("PORT"), "8000"), nil))
}
