package proc

import (
	"encoding/json"
	"strings"
	"testing"
)

const requestsFile = `participants:
  -
    name: cards
    command: [cards, "{db}", "{listen}"]
    ready: /
    account_field: card
    open_path: /accounts
    open: '{"id":"{account}"}'
    requests:
      - name: authorize
        weight: 3
        values: {card: account, amount: {min: 1, max: 50}}
        branches:
          - {name: authorize, payload: '{"card":"{card}","amount":{amount}}'}
      - name: capture
        after: authorize
        values: {part: {min: 1, max: amount}}
        branches:
          - {name: book, participant: books, payload: '{"card":"{card}","part":{part}}'}
    invariants:
      - {name: no debt, sql: SELECT id FROM cards WHERE free < 0}
  - {name: books, command: [books, "--db={db}", "{listen}"], ready: /, account_field: card}
`

func TestParticipantsMayHaveOnlyRequests(t *testing.T) {
	parsed, err := ParseTopology([]byte(requestsFile), "")
	if err != nil {
		t.Fatal(err)
	}
	stored, err := json.Marshal(parsed) // A schedule stores it for replay.
	if err != nil {
		t.Fatal(err)
	}
	var p Participant
	if err := json.Unmarshal(stored, &p); err != nil {
		t.Fatal(err)
	}
	if err := p.Valid(); err != nil || !p.IsCompanion() || len(p.Warnings()) > 0 {
		t.Fatalf("%v, %q in %s", err, p.Warnings(), stored)
	}
	if cards, books := p.Others[0], p.Others[1]; cards.Requests[0].Branches[0].Participant != "cards" || !cards.opensRequestAccounts() || books.OpensAccounts() {
		t.Errorf("%s", stored)
	}
}

func TestMistakesInRequestsAndInvariantsAreNamed(t *testing.T) {
	const part, rangeOfPart = "request capture: value part: ", "{min: 1, max: amount}"
	for _, tc := range []struct{ from, to, want string }{
		{"name: capture", "name: authorize", `requests[1].name: "authorize" is already in use`},
		{"weight: 3", "weight: 0", "request authorize: weight is 0"},
		{"weight: 3", "weight: 2.5", `line 11: "2.5" must be an integer`},
		{"weight: 3", "wieght: 3", `line 11: unknown key "wieght"`},
		{"weight: 3", "after: capture", "cycle: authorize needs capture needs authorize"},
		{"after: authorize", "after: authorise", `request capture: after or from names "authorise"`},
		{"card: account", "card: acount", `value card: "acount" is none of these forms`},
		{"card: account", "card: ", "value card: it must have exactly one of these forms"},
		{"card: account", "Card: account", `value "Card": a name must`},
		{"{part: ", "{amount: ", "value amount: request authorize, which it follows, already has that value"},
		{rangeOfPart, "{min: 1, maximum: 2}", `line 17: unknown key "maximum"`},
		{rangeOfPart, "{min: 1}", part + "a range requires both"},
		{rangeOfPart, "{min: 51, max: amount}", part + "the range is empty: min is 51"},
		{rangeOfPart, "{min: 0.5, max: 2}", part + "0.5 is a double"},
		{rangeOfPart, "{min: 1, max: card}", part + "card is not an integer"},
		{rangeOfPart, "{min: 1, max: amout}", "undeclared reference to 'amout'"},
		{rangeOfPart, "{min: 1, max: 2, one_of: [a]}", part + "it must have exactly one"},
		{rangeOfPart, "{expr: part + 1}", "undeclared reference to 'part'"},
		{rangeOfPart, "{expr: 1 / (amount - amount)}", "division by zero"},
		{rangeOfPart, "{one_of: [1.5], scale: 2}", part + "scale requires integers"},
		{rangeOfPart, "{in: 3 days}", part + `in: "3 days" is not a duration`},
		{rangeOfPart, "{one_of: [1, x]}", `branch book: payload: {"card":"acct`},
		{":{part}}", ":{Part}}", "request capture: branch book: {Part} is not among the request's values, which are: amount, card, part"},
		{`'{"card":"{card}","part":{part}}'`, `{"card":"{card}"}`, "line 19: a payload or account must be a text in quotes"},
		{`, payload: '{"card":"{card}","part":{part}}'`, "", "branch book: payload is required"},
		{"          - {name: book", "          # {name: book", "request capture: branches must list"},
		{"name: book,", "name: book, try: /hold,", "request capture: branches[0].confirm: a path is required"},
		{"participant: books", "participant: suite-wallet", `branches[0].participant: no participant has the name "suite-wallet"`},
		{"    open_path: /accounts\n    open: '{\"id\":\"{account}\"}'\n", "", "a request has a value account, which requires open_path"},
		{", sql: SELECT id FROM cards WHERE free < 0", "", "invariants[0].sql: a query is required"},
		{"name: no debt, ", "", "invariants[0].name"},
		{`cards, "{db}",`, "cards,", "participant.invariants: they run on the database that the suite creates"},
	} {
		if _, err := ParseTopology([]byte(strings.Replace(requestsFile, tc.from, tc.to, 1)), ""); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%q: got %v, want %q", tc.to, err, tc.want)
		}
	}
}
