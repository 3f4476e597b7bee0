package core

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/golden"
)

const referenceHead = `# The steps of a balance request

One pure function, ` + "`Step` in `participants/internal/payments/core`" + `, decides payments, refunds, reversals, reservations, deposits,
top-ups, account changes, follow-ups and replays. It takes the answer to a request's last action, and returns the next action.
A request starts in ` + "`choosing`" + `. It is never stored: after a crash or a conflict, it starts again from the accounts.

` + "`go test ./participants/internal/payments/core -run EveryOrder -update`" + ` generates this page. Do not edit it.

## States

| State | What the request does |
|---|---|
`

const referenceMiddle = `
## Events

An event is the answer to the state's action. The table has every step that the [exploration](testing.md#the-payment-services-exploration) takes.
Where several states can follow, the accounts decide. ` + "`failed`" + ` says nothing about the outcome, so the client must repeat its request.

| State | Event | Next states |
|---|---|---|
`

// checkReference takes the states and their descriptions from the source. It also requires that the exploration reaches each.
func checkReference(t *testing.T, transitions map[transition]bool) {
	source, err := parser.ParseFile(token.NewFileSet(), "step.go", nil, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	var states []State
	page := referenceHead
	for node := range ast.Preorder(source) {
		if spec, ok := node.(*ast.ValueSpec); ok && spec.Doc != nil {
			state := State(strings.Trim(spec.Values[0].(*ast.BasicLit).Value, `"`))
			states = append(states, state)
			page += fmt.Sprintf("| `%s` | It %s |\n", state, strings.Join(strings.Fields(spec.Doc.Text())[1:], " "))
		}
	}
	page += referenceMiddle
	for _, from := range states {
		next := map[string][]string{}
		for _, to := range states {
			for step := range transitions {
				if step.from == from && step.to == to {
					next[step.answer] = append(next[step.answer], "`"+string(to)+"`")
				}
			}
		}
		if len(next) == 0 && from != Finished {
			t.Errorf("no scenario reaches the state %q", from)
		}
		for _, answer := range slices.Sorted(maps.Keys(next)) {
			page += fmt.Sprintf("| `%s` | %s | %s |\n", from, answer, strings.Join(next[answer], ", "))
		}
	}
	golden.Compare(t, "../../../../docs/reference/payment-steps.md", page)
}
