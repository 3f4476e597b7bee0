package sidecar

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"
	"github.com/getkin/kin-openapi/routers/legacy"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/testdb"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/plans"
)

var databases = map[string]testdb.Create{"SQLite": testdb.SQLite}

// Its names would break a statement that did not quote them.
const file = `
table: 'order "of" ` + "`us`" + `'
id: select
account_field: member
columns:
  points: {min: 0}
  held: {min: 0}
  "from; --": {}
  seat: {type: text, replaceable: true, nullable: true, personal: true}
lock: group
history:
  table: {points: integer, "it's": text}
branches:
  app: {}
  redeem:
    refuse: "payload.n == 13 ? 'unlucky' : ''"
    try: {points: -payload.n, held: payload.n}
    confirm: {held: -payload.n, "from; --": payload.n}
    append:
      table: {points: -payload.n, "it's": "'redeemed'"}
  seat:
    replace:
      seat: {from: payload.from, to: payload.to}
`

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// site is a sidecar in one region. The application answers every request with the status and body in answer.
type site struct {
	*Sidecar
	database
	handler  http.Handler
	document routers.Router
	answer   atomic.Pointer[string]
	// epoch is that of ann's slot.
	epoch int64
}

type database struct {
	t       *testing.T
	db      *sql.DB
	dialect sqldb.Dialect
	schema  string
}

func newDatabase(t *testing.T, create testdb.Create, statements ...string) database {
	address, schema := create(t)
	db, d, err := sqldb.Open(t.Context(), address)
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	must(t, barrier.MigrateSchema(t.Context(), db, d.Dialect, schema))
	empty := database{t, db, d, schema}
	empty.exec(statements...)
	return empty
}

// portableTypes turns the tests' words into each database's types and quotes.
var portableTypes = map[barrier.Dialect]*strings.Replacer{
	barrier.PostgreSQL: strings.NewReplacer("SERIAL", "bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY", "MOMENT", "timestamptz", "WALLTIME", "timestamp(0)", "DOCUMENT", "jsonb", "GUID", "uuid", "BYTES", "bytea", " UNSIGNED", "", " TOUCHED", "", "«", `"`, "»", `"`),
	barrier.MySQL:      strings.NewReplacer("SERIAL", "bigint AUTO_INCREMENT PRIMARY KEY", "MOMENT", "timestamp(6)", "WALLTIME", "datetime", "DOCUMENT", "json", "GUID", "char(36)", "BYTES", "blob", "TOUCHED", "ON UPDATE CURRENT_TIMESTAMP", "«", "`", "»", "`"),
	barrier.SQLite:     strings.NewReplacer("SERIAL", "integer PRIMARY KEY", "MOMENT", "datetime", "WALLTIME", "datetime", "DOCUMENT", "json", "GUID", "char(36)", "BYTES", "blob", " TOUCHED", "", "«", `"`, "»", `"`),
}

func (d database) try(statement string) error {
	_, err := d.db.ExecContext(d.t.Context(), portableTypes[d.dialect.Dialect].Replace(statement))
	return err
}

func (d database) exec(statements ...string) {
	d.t.Helper()
	for _, statement := range statements {
		if err := d.try(statement); err != nil {
			d.t.Fatalf("%s: %v", statement, err)
		}
	}
}

func openSite(t *testing.T, create testdb.Create, text string, statements ...string) (*site, error) {
	return newDatabase(t, create, statements...).start(text, Options{CreateTables: len(statements) == 0})
}

func (d database) start(text string, o Options) (*site, error) {
	t := d.t
	b, err := barrier.New(d.db, d.dialect.Dialect, barrier.Options{Schema: d.schema})
	must(t, err)
	p := branch.New(b, branch.Options{Timeout: time.Minute})
	t.Cleanup(p.Close)
	s := &site{database: d, epoch: 1}
	s.deploy("503 it is starting")
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		status, body, _ := strings.Cut(*s.answer.Load(), " ")
		w.WriteHeader(map[string]int{"200": 200, "400": 400, "503": 503}[status])
		if _, err := fmt.Fprint(w, body); err != nil {
			t.Log(err) // The sidecar stops reading a plan that is too large.
		}
	}))
	t.Cleanup(app.Close)
	c, err := parse([]byte(text))
	must(t, err)
	o.App, o.Log = app.URL, slog.New(slog.DiscardHandler)
	if s.Sidecar, err = Open(t.Context(), c, p, o); err != nil {
		return nil, err
	}
	s.handler = s.Handler()
	document, err := openapi3.NewLoader().LoadFromData(openAPI)
	must(t, err)
	s.document, err = legacy.NewRouter(document)
	return s, err
}

// newSite has ann with 100 points.
func newSite(t *testing.T, create testdb.Create) *site {
	s, err := openSite(t, create, file)
	must(t, err)
	s.want("POST /accounts", `{"id":"ann","row":{"points":100}}`, 204, "")
	return s
}

func onEachDatabase(t *testing.T, test func(t *testing.T, create testdb.Create)) {
	t.Parallel()
	for name, create := range databases {
		t.Run(name, func(t *testing.T) { test(t, create) })
	}
}

func (s *site) deploy(answer string) { s.answer.Store(&answer) }

// want checks the exchanges of the application's routes against the OpenAPI document.
func (s *site) want(route, body string, status int, text string, headers ...string) string {
	s.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, strings.NewReader(body))
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Set(name, value)
	}
	s.handler.ServeHTTP(w, r)
	if w.Code != status || !strings.Contains(w.Body.String(), text) {
		s.t.Fatalf("%s %s: %d %s, want %d with %q", route, body, w.Code, w.Body, status, text)
	}
	if strings.HasPrefix(path, "/accounts") && !s.config.hasTables() || strings.HasPrefix(path, "/tables") || path == "/adoption" || path == "/ids" || path == "/balances" {
		described, _, err := s.document.FindRoute(r)
		must(s.t, err)
		must(s.t, openapi3filter.ValidateResponse(s.t.Context(), (&openapi3filter.ResponseValidationInput{
			RequestValidationInput: &openapi3filter.RequestValidationInput{Request: r, Route: described},
			Status:                 w.Code, Header: w.Header(), Options: &openapi3filter.Options{IncludeResponseStatus: true},
		}).SetBodyBytes(w.Body.Bytes())))
	}
	return w.Body.String()
}

func callRoute(gid, name, op string) string {
	return fmt.Sprintf("POST /%s/%s?gid=%s&branch_id=1&trans_type=tcc&op=%[2]s", name, op, gid)
}

// call is a coordinator's call for ann.
func (s *site) call(gid, name, op, payload string, status int, text string) {
	s.t.Helper()
	s.want(callRoute(gid, name, op), payload, status, text, fmt.Sprint("Lockstep-Slot: ", barrier.SlotOf(gid)), "Lockstep-Epoch: 1",
		fmt.Sprint("Lockstep-Account-Slot: ", barrier.SlotOf("ann")), fmt.Sprint("Lockstep-Account-Epoch: ", s.epoch), "Lockstep-Durability: global")
}

// ask is a coordinator's request for a plan. A gid makes it a registration.
func (s *site) ask(gid, name, payload string) plans.Answer {
	s.t.Helper()
	request, err := json.Marshal([]plans.Request{{Path: "/" + name + "/confirm", Payload: []byte(payload), Gid: gid, Branch: "1"}})
	must(s.t, err)
	var answers []plans.Answer
	must(s.t, json.Unmarshal([]byte(s.want("POST "+plans.Path, string(request), 200, "")), &answers))
	return answers[0]
}

// planned returns the payload that a coordinator stores.
func (s *site) planned(gid, name, payload string) string {
	s.t.Helper()
	answer := s.ask(gid, name, payload)
	with, err := plans.Attach([]byte(payload), answer.Plan)
	if err != nil {
		s.t.Fatalf("%+v: %v", answer, err)
	}
	return string(with)
}

func (s *site) annHas(row string) {
	s.t.Helper()
	s.want("GET /accounts/ann", "", 200, row)
}

// demote makes ann a replica.
func (s *site) demote() {
	s.t.Helper()
	s.want("POST /lockstep/homes", fmt.Sprintf(`[{"slot":%d,"epoch":201}]`, barrier.SlotOf("ann")), 200, "")
}

// mendPlan is a drift repair.
func (s *site) mendPlan(gid, payload string, status int) {
	s.t.Helper()
	order, err := json.Marshal(map[string]any{"do": "plan", "gid": gid, "branch": "1", "payload": []byte(payload)})
	must(s.t, err)
	s.want("POST /lockstep/mend", string(order), status, "", fmt.Sprint("Lockstep-Account-Slot: ", barrier.SlotOf("ann")), "Lockstep-Account-Epoch: 201")
}
