package proc

import (
	"errors"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/internal/accounttable"
	"github.com/lockstep-tx/lockstep/chaos/internal/requests"
)

// Participant is a program that keeps accounts and is called as a branch: ours, or a user's own, as a topology file says.
//
// In Command {listen} stands for HOST:PORT, {db} for a database address of its own (sqlite:FILE, or what --db says), {dir} for a
// directory of its own. In Payload and Open {account} stands for an account's id, {amount} for minor units, and {currency} for the
// account's currency: where both have that, the accounts are in two.
type Participant struct {
	Command []string `yaml:"command" json:"command"`
	Ready   string   `yaml:"ready" json:"ready"` // a path that answers 200 when it is up
	Pay     Branch   `yaml:"pay" json:"pay"`
	Receive Branch   `yaml:"receive" json:"receive"`
	Payload string   `yaml:"payload" json:"payload"`
	// Account is the payload's field with the account.
	Account string `yaml:"account_field" json:"account_field"`
	// Open is POSTed to OpenPath to open an account with so much. Balances is what a GET answers with {"balances":{"account":
	// minor}} or {"account":minor}, as for lockstep-participants check --state-url.
	OpenPath string `yaml:"open_path" json:"open_path"`
	Open     string `yaml:"open" json:"open"`
	Balances string `yaml:"balances" json:"balances"`
	// Replicated enables the drift sweep. Command must then use {db} and {barrier_schema}.
	Replicated *AccountTable `yaml:"replicated" json:"replicated,omitempty"`
	// Placement is declared at registration. If it is shared, both regions get the same database. Empty lets Lockstep infer it.
	Placement string `yaml:"placement" json:"placement,omitempty"`
	// Name identifies it in reports. It is required if there are several participants.
	Name string `yaml:"name" json:"name,omitempty"`
	// Branches are called besides Pay and Receive.
	Branches []ExtraBranch `yaml:"branches" json:"branches,omitempty"`
	// Application is started before Command, for a sidecar. It listens on {app_port}, and Command reaches it at {app}.
	Application []string `yaml:"application" json:"application,omitempty"`
	// Migrate runs to its end before Application and Command first start. Env is added to the environment of all three.
	Migrate []string          `yaml:"migrate" json:"migrate,omitempty"`
	Env     map[string]string `yaml:"env" json:"env,omitempty"`
	// Adopt is a path whose POST in the first region replicates the rows that Migrate has inserted.
	Adopt string `yaml:"adopt" json:"adopt,omitempty"`
	// AccountID is the template of the accounts' ids. FirstNumber is the lowest {n}, or 0 for the default.
	AccountID   string `yaml:"account_id" json:"account_id,omitempty"`
	FirstNumber int    `yaml:"first_number" json:"first_number,omitempty"`
	// Scale is the number of decimal places in {amount}, and in the columns of Replicated.
	Scale int `yaml:"scale" json:"scale,omitempty"`
	// Overdraft is how far below zero a new account may go, in minor units.
	Overdraft int64 `yaml:"overdraft" json:"overdraft,omitempty"`
	// Requests are the application's own transactions. Invariants run on this participant's databases.
	Requests   []requests.Request `yaml:"requests" json:"requests,omitempty"`
	Invariants []Invariant        `yaml:"invariants" json:"invariants,omitempty"`
	// InRequests means that it lists a request, or that a request calls it.
	InRequests bool `yaml:"-" json:"in_requests,omitempty"`
	// Files are written to {dir} by name.
	Files map[string]string `yaml:"-" json:"files,omitempty"`
	// Others are the topology's further participants. Only the first participant has them.
	Others []Participant `yaml:"-" json:"others,omitempty"`
}

// Branch is the paths of one kind of branch.
type Branch struct {
	Try     string `yaml:"try" json:"try"`
	Confirm string `yaml:"confirm" json:"confirm"`
	Cancel  string `yaml:"cancel" json:"cancel"`
}

// ours is lockstep-participants wallet; it is started in another way.
var ours = Participant{
	Ready: "/healthz", Pay: Branch{"/wallet/pay/try", "/wallet/pay/confirm", "/wallet/pay/cancel"},
	Receive: Branch{"/wallet/receive/try", "/wallet/receive/confirm", "/wallet/receive/cancel"},
	Payload: `{"account":"{account}","amount":{amount},"currency":"{currency}"}`, Account: "account",
	OpenPath: "/accounts", Open: `{"id":"{account}","balance":{amount},"currency":"{currency}"}`, Balances: "/balances",
}

func (p *Participant) validKeys() error {
	err := errors.Join(p.validReplicated(), p.validPlacement(), p.validInvariants())
	paths := [][2]string{{"ready", p.Ready}}
	if p.OpensAccounts() {
		paths = append(paths, [2]string{"open_path", p.OpenPath})
	}
	if p.HasBalance() {
		paths = append(paths, [][2]string{
			{"pay.try", p.Pay.Try}, {"pay.confirm", p.Pay.Confirm}, {"pay.cancel", p.Pay.Cancel},
			{"receive.try", p.Receive.Try}, {"receive.confirm", p.Receive.Confirm}, {"receive.cancel", p.Receive.Cancel},
		}...)
	}
	if p.HasBalance() || p.Balances != "" || !p.uses("{db}") { // Otherwise the suite reads the SDK's records.
		paths = append(paths, [2]string{"balances", p.Balances})
	}
	if p.Adopt != "" {
		paths = append(paths, [2]string{"adopt", p.Adopt})
	}
	if p.Overdraft < 0 || p.Overdraft > Deposit {
		err = errors.Join(err, fmt.Errorf("participant.overdraft: %d is not between 0 and %d minor units", p.Overdraft, Deposit))
	}
	if p.Scale < 0 || p.Scale > maxScale {
		err = errors.Join(err, fmt.Errorf("participant.scale: %d is not between 0 and %d", p.Scale, maxScale))
	}
	for _, k := range paths {
		err = errors.Join(err, validPath("participant."+k[0], k[1]))
	}
	if len(p.Command) == 0 || !p.uses("{listen}") && !p.uses("{port}") {
		err = errors.Join(err, errors.New("participant.command: it must name a program and use {listen} or {port}"))
	}
	for key, text := range map[string]string{"payload": p.Payload, "open": p.Open} {
		if p.HasBalance() && (!strings.Contains(text, "{account}") || !strings.Contains(text, "{amount}") && !strings.Contains(text, "{units}")) {
			err = errors.Join(err, fmt.Errorf("participant.%s: it must contain {account} and {amount}; a participant without a balance lists its branches or requests instead of pay, receive and payload", key))
		}
	}
	if !p.HasBalance() && (p.OpensAccounts() && !strings.Contains(p.Open, "{account}") || p.Replicated != nil) {
		err = errors.Join(err, errors.New("participant.open: without a balance, it must contain {account}, and the key replicated does not apply"))
	}
	if p.Account == "" && p.OpensAccounts() {
		err = errors.Join(err, errors.New("participant.account_field: it must name the payload's field with the account"))
	}
	return err
}

const maxScale = 18

func (p *Participant) fill(text, account, currency string, amount int64) []byte {
	return []byte(strings.NewReplacer("{account}", account, "{currency}", currency, "{amount}", accounttable.Decimal(amount, p.Scale), "{units}", fmt.Sprint(amount)).Replace(text))
}

// Body is a call's payload.
func (p *Participant) Body(account, currency string, amount int64) []byte {
	return p.fill(p.Payload, account, currency, amount)
}

// currencies says whether its accounts can be in several.
func (p *Participant) currencies() bool {
	return strings.Contains(p.Payload, "{currency}") && strings.Contains(p.Open, "{currency}")
}

// Of gives the paths of the branch of that name: pay or receive.
func (p *Participant) Of(branch string) Branch {
	if branch == "pay" {
		return p.Pay
	}
	return p.Receive
}
