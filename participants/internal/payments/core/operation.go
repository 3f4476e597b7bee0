package core

import (
	"strconv"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/inventory"
	"github.com/lockstep-tx/lockstep/participants/mutant"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// Operation is one requested change. Its JSON determines the gids, so a new field must be omitted when it is empty.
// It contains nothing that could differ between two regions that receive the same request.
type Operation struct {
	// Account logs the operation and decides whether it is allowed.
	Account string `json:"account"`

	// Exactly one of these is set.
	Pay     *payment.Request         `json:"pay,omitempty"`
	Refund  *RefundOperation         `json:"refund,omitempty"`
	Reverse *payment.ReversalRequest `json:"reverse,omitempty"`
	Reserve *payment.OrderRequest    `json:"reserve,omitempty"`
	Release bool                     `json:"release,omitempty"`
	Retake  bool                     `json:"retake,omitempty"` // corrects the stock of a reservation that two regions have ended
	Receipt *Receipt                 `json:"receipt,omitempty"`
	Bind    string                   `json:"bind,omitempty"` // the digest of the request that a key belongs to; see also retirement
	Open    *Opening                 `json:"open,omitempty"`
	Deposit *Posting                 `json:"deposit,omitempty"`
	Status  string                   `json:"status,omitempty"`
	// These two require ExtendedFormat.
	Withdraw *Withdrawal `json:"withdraw,omitempty"`
	Sell     bool        `json:"sell,omitempty"` // ends a reservation that a channel payment has paid

	// Sequence counts the earlier refusals of the same Pay request, the earlier changes of Status, or the earlier Retakes.
	Sequence int `json:"sequence,omitempty"`
	// Reserved are the items that a Pay or Sell sells from, or a Release returns from, the order's reservation.
	Reserved []inventory.Item `json:"reserved,omitempty"`
}

// Opening is the start of a buyer, merchant or article.
type Opening struct {
	Currency string `json:"currency,omitempty"`
	Balance  int64  `json:"balance,omitempty"`
}

// RefundOperation is a refund together with the payment that it returns.
type RefundOperation struct {
	payment.RefundRequest
	Charge   string `json:"charge"` // the gid of the payment
	Buyer    string `json:"buyer"`
	Currency string `json:"currency"`
	// Duplicate returns a second charge of the order, which only a forced failover can cause.
	Duplicate bool `json:"duplicate,omitempty"`
	// Items and Points are the stock that a duplicate sold and the points that it earned. Its refund undoes both.
	Items  []inventory.Item `json:"items,omitempty"`
	Points int64            `json:"points,omitempty"`
}

// Receipt records what an operation's own transaction cannot: a refusal, the coordinator's times, and the client's key.
type Receipt struct {
	Of        Operation     `json:"of"`
	Gid       string        `json:"gid"`
	State     payment.State `json:"state"`
	Reason    string        `json:"reason,omitempty"`
	CreatedMS int64         `json:"created_ms,omitempty"`
	DecidedMS int64         `json:"decided_ms,omitempty"`
	Key       string        `json:"key,omitempty"` // the key's account
	// Number is a deposit's, from ExtendedFormat on. Its operation has only a digest of it.
	Number string `json:"number,omitempty"`
}

// Event is an attempt of an operation in an account's log.
type Event struct {
	Operation
	Gid     string `json:"gid"`
	Attempt int    `json:"attempt,omitempty"`
	Stamp   *Stamp `json:"stamp,omitempty"`
	// Denied makes the order refuse the try, so it never appears in a log; see screened.
	Denied Refusal `json:"denied,omitempty"`
	// Imported marks a transaction of the single-region service. No coordinator knows it, and it must never be executed.
	Imported bool `json:"imported,omitempty"`
	// Returns is the payment that a refund returns, from ExtendedFormat on. If a region loses that payment but not the refund,
	// a follow-up repeats it.
	Returns *Operation `json:"returns,omitempty"`
	// Author is described in author.go.
	Author *Author `json:"author,omitempty"`
	// lost becomes Posting.Lost. It is not logged.
	lost bool
}

// Posting is the payload of every branch.
type Posting struct {
	Account  string `json:"account"`
	Amount   int64  `json:"amount,omitempty"`
	Currency string `json:"currency,omitempty"`
	Event    *Event `json:"event,omitempty"`
	Points   int64  `json:"points,omitempty"` // to take back
	Uses     *Uses  `json:"uses,omitempty"`
	// Lost marks the repeat of a commit that a region has lost: a refund that the buyer has received (see creditedConflict),
	// or a payment that the order has refunded (see hasRefundOf). The limits that it has passed once do not refuse it.
	Lost bool `json:"lost,omitempty"`
	// Correction lets a debit pass a frozen buyer.
	Correction bool `json:"correction,omitempty"`
	// Reservation makes a channel payment's claim require an open reservation.
	Reservation bool `json:"reservation,omitempty"`
	// Unrelated makes a claim or its release count in Account.Unrelated.
	Unrelated bool `json:"unrelated,omitempty"`
	// State is the content of an imported account.
	State *Account `json:"state,omitempty"`
}

// BranchCall is one branch of an operation's transaction.
type BranchCall struct {
	Branch string
	Posting
}

// MovesMoney reports whether the operation is a payment or refund.
func (op Operation) MovesMoney() bool { return op.Pay != nil || op.Refund != nil }

// storesRefusal reports whether a refusal of the operation is recorded, so that a retry gets the same one.
func (op Operation) storesRefusal() bool { return op.MovesMoney() || op.Withdraw != nil }

// needsFullHistory reports whether the operation cannot be undone and a failed region's commit could make it wrong.
func (op Operation) needsFullHistory() bool {
	return op.Release || op.Retake || op.Withdraw != nil || op.Status == StatusClosed || op.Refund != nil && op.Refund.Duplicate
}

// Payer is the account whose home region coordinates the transaction.
func (op Operation) Payer() string {
	if op.Pay != nil {
		return AccountID(KindBuyer, "", op.Pay.Buyer)
	}
	return op.Account
}

// RequestDigest identifies the client's request, for an idempotency key.
func (op Operation) RequestDigest() string {
	request := Operation{Account: op.Account, Pay: op.Pay, Reserve: op.Reserve}
	if op.Refund != nil {
		request.Refund = &RefundOperation{RefundRequest: op.Refund.RefundRequest}
	}
	return Digest(request)
}

// maxLostSteps keeps the marks of a lost payment within the reserve of fitsArbiter. Further articles need their stock.
const maxLostSteps = 50

// These are positions in Steps: of the step that logs any event, and of a payment's debit of its buyer.
const logStep, debitStep = 0, 1

// branchID returns the id of the step at a position.
func branchID(step int) string { return strconv.Itoa(step + 1) }

// Steps returns the event's branches. The first one logs it.
func (e Event) Steps() []BranchCall {
	steps := []BranchCall{{BranchLog, Posting{Account: e.Account, Event: &e, Lost: e.lost}}}
	add := func(branch, kind, owner string, amount int64, currency string) {
		steps = append(steps, BranchCall{branch, Posting{Account: AccountID(kind, "", owner), Amount: amount, Currency: currency, Lost: e.lost && e.Pay != nil && len(steps) < maxLostSteps}})
	}
	addItems := func(branch string, items []inventory.Item) {
		for _, item := range items {
			add(branch, KindArticle, item.SKU, item.N, "")
		}
	}
	_, _, merchant := SplitID(e.Account)
	switch {
	case e.Pay != nil:
		add(branchBuyerPay, KindBuyer, e.Pay.Buyer, e.Pay.Amount, e.Pay.Currency)
		add(branchMerchantIncome, KindMerchant, merchant, e.Pay.Amount, e.Pay.Currency)
		addItems(branchStockSell, e.Pay.Items)
		addItems(branchStockCollect, e.Reserved)
	case e.Refund != nil:
		add(branchMerchantRefund, KindMerchant, merchant, e.Refund.Amount, e.Refund.Currency)
		add(BranchBuyerRefund, KindBuyer, e.Refund.Buyer, e.Refund.Amount, e.Refund.Currency)
		if buyer := &steps[len(steps)-1]; e.Refund.Points > 0 {
			buyer.Branch, buyer.Points = BranchBuyerRevoke, e.Refund.Points
		}
		addItems(branchStockReturn, e.Refund.Items)
	case e.Reserve != nil:
		addItems(branchStockReserve, e.Reserve.Items)
	case e.Release:
		addItems(branchStockRelease, e.Reserved)
	case e.Sell:
		addItems(branchStockCollect, e.Reserved)
	case e.Withdraw != nil:
		steps = append(steps, BranchCall{branchBuyerWithdraw, Posting{Account: e.Withdraw.Account, Amount: e.Withdraw.Amount, Currency: e.Withdraw.Currency, Correction: e.Withdraw.Correction}})
		if e.Withdraw.To != "" {
			add(branchDeposit, KindBuyer, e.Withdraw.To, e.Withdraw.Amount, e.Withdraw.Currency)
		}
	case e.Open != nil && e.Author != nil:
		steps = e.openingSteps()
	case e.Retake:
		addItems(branchStockRetake, e.Reserved)
	case e.Deposit != nil:
		steps = append(steps, BranchCall{branchDeposit, *e.Deposit})
	case e.Receipt != nil && e.Receipt.Key != "":
		binding := Event{Operation: Operation{Account: e.Receipt.Key, Bind: e.Receipt.Of.RequestDigest()}, Gid: e.Gid}
		steps = append(steps, binding.Steps()...)
	}
	return steps
}

// Accounts returns the accounts of the operation's branches, in their order.
func (op Operation) Accounts() (ids []string) {
	for _, s := range (Event{Operation: op}).Steps() {
		ids = append(ids, s.Account)
	}
	return ids
}

// Transaction returns the transaction of this attempt.
func (e Event) Transaction(participant string) client.Tx {
	tx := e.regionalTransaction(participant)
	refusesWithdrawal := e.Receipt != nil && e.Receipt.Of.Withdraw != nil && e.Receipt.State == payment.Refused
	if e.retires() || e.Withdraw != nil || e.Author != nil || refusesWithdrawal || e.Attempt > 0 && e.PostsElsewhere() && e.fitsArbiter(participant) && !mutant.On(mutant.RegionalRetry) { // see rule 2 in attempts.go
		tx.Options.Durability = client.Global
	}
	return tx
}

func (e Event) regionalTransaction(participant string) client.Tx {
	e.Gid = e.GidOf(participant, e.Attempt)
	tx := client.Tx{Gid: e.Gid, Labels: e.labels()}
	for i, s := range e.Steps() {
		tx.Branches = append(tx.Branches, s.AsBranch(participant, branchID(i)))
	}
	return tx
}

// PostsElsewhere reports whether the operation changes a balance or a stock. Committing any other one twice is harmless.
func (op Operation) PostsElsewhere() bool {
	return op.storesRefusal() || op.Deposit != nil || op.Reserve != nil || op.endsReservation() || op.Retake
}

// fitsArbiter is false only for dozens of articles whose long names need JSON escapes.
// All regions must agree on it, so it ignores the fields that can differ. The arbiter takes another KiB for them.
// Returns can be longer, but a refund that has it has no articles of its own.
func (e Event) fitsArbiter(participant string) bool {
	const globalBytesMax = 47 << 10
	e.Stamp, e.Denied, e.Returns, e.lost = nil, "", nil, false
	size := 0
	for _, b := range e.regionalTransaction(participant).Branches {
		size += len(b.ID) + len(b.Try) + len(b.Confirm) + len(b.Cancel) + len(b.Payload) + len(b.Account)
	}
	return size <= globalBytesMax
}

// labels let support find a payment's transactions.
func (op Operation) labels() map[string]string {
	_, ref, _ := SplitID(op.Account)
	switch {
	case op.Pay != nil:
		return map[string]string{"payment_id": PaymentPrefix + ref, "order_no": op.Pay.OrderNo}
	case op.Refund != nil:
		return map[string]string{"payment_id": PaymentPrefix + ref, "refund_no": op.Refund.RefundNo}
	}
	return nil
}

// AsBranch returns the call as the coordinator takes it.
func (s BranchCall) AsBranch(participant, id string) client.Branch {
	url := "lockstep://" + participant + "/" + s.Branch
	return client.Branch{ID: id, Account: s.Account, Payload: Encode(s.Posting), Try: url + "/try", Confirm: url + "/confirm", Cancel: url + "/cancel"}
}
