// Command example is a replicated participant that keeps credits in its own table.
package main

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"flag"
	"log"
	"log/slog"
	"net/http"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

type credits struct{ Free, Held, Spent int64 }

type request struct {
	User   string `json:"user"`
	Amount int64  `json:"amount"`
}

var spend = replicated.Branch[credits, request]{
	Effect: func(r request) branch.Held { return branch.Held{Account: r.User, Amount: r.Amount, Debit: true} },
	Check: func(c credits, r request) error {
		if c.Free < r.Amount {
			return errors.New("insufficient credits")
		}
		return nil
	},
	Try:     func(c *credits, r request) { c.Free -= r.Amount; c.Held += r.Amount },
	Confirm: func(c *credits, r request) { c.Held -= r.Amount; c.Spent += r.Amount },
	Cancel:  func(c *credits, r request) { c.Held -= r.Amount; c.Free += r.Amount },
}

var earn = replicated.Branch[credits, request]{
	Effect:  func(r request) branch.Held { return branch.Held{Account: r.User, Amount: r.Amount} },
	Confirm: func(c *credits, r request) { c.Free += r.Amount },
}

func table(d sqldb.Dialect) replicated.Table[credits] {
	write := func(statement string) func(context.Context, *sql.Tx, string, credits) error {
		return func(ctx context.Context, tx *sql.Tx, id string, c credits) error {
			_, err := tx.ExecContext(ctx, d.Q(statement), c.Free, c.Held, c.Spent, id)
			return err
		}
	}
	return replicated.Table[credits]{
		Name: "credits", ListQuery: "SELECT id FROM credits", StrictPayloads: true, StrictTries: true,
		Conserved: map[string]replicated.Quantity[credits]{"credits": {Of: func(c credits) int64 { return c.Free + c.Held }}},
		Insert:    write("INSERT INTO credits (free, held, spent, id) VALUES (?, ?, ?, ?)"), Update: write("UPDATE credits SET free = ?, held = ?, spent = ? WHERE id = ?"),
		Read: func(ctx context.Context, tx *sql.Tx, id string) (c credits, err error) {
			err = tx.QueryRowContext(ctx, d.Q("SELECT free, held, spent FROM credits WHERE id = ?"), id).Scan(&c.Free, &c.Held, &c.Spent)
			return c, err
		},
	}
}

func main() {
	address := flag.String("db", "sqlite:credits.db", "database: sqlite:FILE, postgres://... or mysql://...")
	schema := flag.String("barrier-schema", "", "schema of the barrier's tables")
	listen := flag.String("listen", "127.0.0.1:8081", "HTTP address")
	dir := flag.String("tls-dir", "", "directory with tls.crt, tls.key and ca.crt; without it, callers are not authenticated")
	flag.Parse()
	ctx := context.Background()
	db, d, err := sqldb.Open(ctx, *address)
	must(err)
	db.SetMaxOpenConns(cmp.Or(db.Stats().MaxOpenConnections, 16))
	must(barrier.MigrateSchema(ctx, db, d.Dialect, *schema))
	must(d.Migrate(ctx, db, "CREATE TABLE IF NOT EXISTS credits (id varchar(128) PRIMARY KEY, free bigint NOT NULL, held bigint NOT NULL, spent bigint NOT NULL)"))
	b, err := barrier.New(db, d.Dialect, barrier.Options{Schema: *schema})
	must(err)
	p := branch.New(b, branch.Options{Log: slog.Default()})
	accounts, err := replicated.New(ctx, p, table(d))
	must(err)
	replicated.Handle(accounts, "spend", spend)
	replicated.Handle(accounts, "earn", earn)
	http.Handle("/", p.Handler())
	http.HandleFunc("POST /accounts", func(w http.ResponseWriter, r *http.Request) {
		var in request
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		} else if err := accounts.Open(r.Context(), in.User, credits{Free: in.Amount}); err != nil {
			http.Error(w, err.Error(), branch.Status(err))
		}
	})
	http.HandleFunc("GET /balances", func(w http.ResponseWriter, r *http.Request) {
		balances, id, c := map[string]int64{}, "", credits{}
		rows, err := db.QueryContext(r.Context(), "SELECT id, free, held, spent FROM credits")
		for err == nil && rows.Next() { // The rows close when the request ends.
			err = rows.Scan(&id, &c.Free, &c.Held, &c.Spent)
			balances[id], balances[id+":held"], balances[id+":spent"] = c.Free, c.Held, c.Spent
		}
		if err == nil {
			err = rows.Err()
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		} else if err := json.NewEncoder(w).Encode(map[string]any{"balances": balances}); err != nil {
			log.Print(err)
		}
	})
	if *dir == "" {
		log.Fatal(http.ListenAndServe(*listen, nil))
	}
	guard, err := branch.NewGuard(branch.GuardOptions{Cert: *dir + "/tls.crt", Key: *dir + "/tls.key", CA: *dir + "/ca.crt", Coordinators: []string{"lockstep", "OU=admin"}, Clients: []string{"OU=application"}})
	must(err)
	must(guard.Server(*listen, http.DefaultServeMux, "/accounts", "/balances").ListenAndServeTLS("", ""))
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
