package requests

import (
	"encoding/json"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"gopkg.in/yaml.v3"
)

var testAccounts = []string{"ann", "bob"}

func generatorOf(t *testing.T, text string) (*Generator, *rand.Rand) {
	t.Helper()
	var list []Request
	if err := yaml.Unmarshal([]byte(text), &list); err != nil {
		t.Fatal(err)
	}
	set, err := Compile(list, testAccounts)
	if err != nil {
		t.Fatal(err)
	}
	return set.Generator(testAccounts, 500), rand.New(rand.NewPCG(7, 7))
}

func draw(t *testing.T, g *Generator, random *rand.Rand) *Instance {
	t.Helper()
	for {
		instance, err := g.Draw(random)
		if err != nil {
			t.Fatal(err)
		}
		if instance != nil {
			return instance
		}
	}
}

func payloadOf[T any](t *testing.T, instance *Instance) (payload T) {
	t.Helper()
	if err := json.Unmarshal([]byte(instance.Calls[0].Payload), &payload); err != nil {
		t.Fatal(err)
	}
	return payload
}

func TestEveryFormOfValueIsGenerated(t *testing.T) {
	g, random := generatorOf(t, `
- name: order
  values:
    a_total: {expr: qty * price, scale: 2}
    buyer: account
    seller: account
    n: serial
    id: uuid
    hex: uuid_hex
    qty: {min: 2, max: 3}
    price: {one_of: [150]}
    type: {one_of: [gift, "007"]}
    at: now
    due: {in: 72h}
  branches:
    - name: order
      payload: '{"buyer":"{buyer}","seller":"{seller}","n":{n},"id":"{id}","hex":"{hex}","qty":{ qty },"total":"{a_total}","type":"{type}","at":"{at}","due":"{due}"}'`)
	seen := map[any]int{}
	for range 50 {
		instance := draw(t, g, random)
		p := payloadOf[struct {
			Buyer, Seller, Hex, Total, Type string
			N, Qty                          int
			ID                              uuid.UUID
			At, Due                         time.Time
		}](t, instance)
		for _, value := range []any{p.N, p.ID, p.Hex, p.Qty, p.Type} {
			seen[value]++
		}
		hasNewIDs := p.N >= 500 && seen[p.N] == 1 && seen[p.ID] == 1 && seen[p.Hex] == 1 && len(p.Hex) == 32
		hasTimes := time.Since(p.At).Abs() < time.Minute && (p.Due.Sub(p.At)-72*time.Hour).Abs() < time.Minute
		if !hasNewIDs || !hasTimes || p.Buyer == p.Seller || p.Total != map[int]string{2: "3.00", 3: "4.50"}[p.Qty] || len(instance.Calls[0].IDs) != 5 {
			t.Fatalf("%+v", instance.Calls[0])
		}
	}
	if seen[2]*seen[3] == 0 || seen["gift"]*seen["007"] == 0 {
		t.Errorf("an alternative was never drawn: %v", seen)
	}
}

const holdsFile = `
- {name: capture, after: authorize, weight: 1000, values: {part: {min: 1, max: amount - 1}},
   branches: [{name: capture, payload: '{"hold":{hold},"amount":{amount},"part":{part}}'}]}
- {name: authorize, values: {hold: serial, amount: {min: 1, max: 4}}, branches: [{name: authorize, payload: '{"hold":{hold},"amount":{amount}}'}]}`

type hold struct{ Hold, Amount, Part int }

func TestARequestFollowsEachCommitOnce(t *testing.T) {
	g, random := generatorOf(t, holdsFile)
	open, captures, retries := map[int]int{}, 0, 0
	wasAborted := map[int]bool{}
	for n := range 400 {
		instance := draw(t, g, random)
		p := payloadOf[hold](t, instance)
		isCapture := instance.Request.Name == "capture"
		if isCapture && (open[p.Hold] != p.Amount || p.Part < 1 || p.Part >= p.Amount) {
			t.Fatalf("%+v captures an authorization whose open amount is %d", p, open[p.Hold])
		}
		switch {
		case n%5 == 0:
			wasAborted[p.Hold] = true
			g.Aborted(instance)
		case isCapture:
			if captures++; wasAborted[p.Hold] {
				retries++
			}
			delete(open, p.Hold)
		default:
			open[p.Hold] = p.Amount
			g.Committed(instance)
		}
	}
	if captures < 50 || retries == 0 {
		t.Errorf("%d captures, %d of them after an aborted one", captures, retries)
	}
}

func TestWeightsAndReferences(t *testing.T) {
	g, random := generatorOf(t, `
- {name: sign-up, values: {id: serial}, branches: [{name: insert, payload: '{"from":{id}}'}]}
- {name: gift, weight: 3, values: {a: {from: sign-up}, b: {from: sign-up}, next: {expr: a.id + 1}},
   branches: [{name: gift, payload: '{"from":{a.id},"to":{b.id},"next":{next}}'}]}`)
	var customers []int
	gifts := 0
	for range 2000 {
		instance := draw(t, g, random)
		p := payloadOf[struct{ From, To, Next int }](t, instance)
		if instance.Request.Name == "sign-up" {
			customers = append(customers, p.From)
			g.Committed(instance)
			continue
		}
		if gifts++; p.From == p.To || p.Next != p.From+1 || !slices.Contains(customers, p.From) || !slices.Contains(customers, p.To) {
			t.Fatalf("%+v is not between two of %v", p, customers)
		}
	}
	if gifts < 1400 || gifts > 1600 {
		t.Errorf("%d of 2000 requests have the weight 3 of 4", gifts)
	}
}

func TestARehearsalNamesTheRequestThatNeverCommits(t *testing.T) {
	g, random := generatorOf(t, holdsFile)
	var sent []string
	err := g.Rehearse(random, func(instance *Instance) (refusal string, _ error) {
		sent = append(sent, instance.Request.Name)
		return map[string]string{"capture": "below_min"}[instance.Request.Name], nil
	})
	if !errors.Is(err, ErrNeverCommitted) || !strings.HasPrefix(err.Error(), "request capture never") || sent[0] != "authorize" || !slices.Contains(sent, "capture") {
		t.Errorf("%v after %v", err, sent)
	}
}
