package listing

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
)

// Item is something that an account lists.
type Item struct {
	Account string
	// Name distinguishes the items of one account. With AtMS, which is 0 if it is unknown, it gives the item its position.
	Name string
	AtMS int64
	Class
	// Merchant and Buyer are the keys that find it. Either may be empty.
	Merchant, Buyer string
	// An item has what its class says.
	Payment  *Payment
	Movement *Movement
	Entry    *accounting.Entry
	Action   *accounting.Action
}

// ItemOf returns the item of a record of the audit trail.
func ItemOf(account string, a accounting.Action) Item {
	class := Audited
	if subject, _, _ := strings.Cut(a.Type, "."); subject == "balance" || subject == "settlement" {
		class = Routine
	}
	return Item{Account: account, Name: "audit " + a.ID, AtMS: a.At.UnixMilli(), Class: class, Merchant: a.Merchant, Buyer: a.Buyer, Action: &a}
}

// Payment is a payment of any method in a list.
type Payment struct {
	ID       string `json:"id"`
	Merchant string `json:"merchant"`
	OrderNo  string `json:"order_no"`
	Method   string `json:"method"`
	State    string `json:"state"`
	Reason   string `json:"reason,omitempty"`
	// Channel is that of the latest attempt. It is empty for a balance payment, and before the first attempt.
	Channel string `json:"channel,omitempty"`
	// Buyer is a channel payment's payer.
	Buyer     string    `json:"buyer,omitempty"`
	TopUp     string    `json:"top_up,omitempty"`
	Amount    int64     `json:"amount"`
	Currency  string    `json:"currency"`
	Refunded  int64     `json:"refunded"`
	Corrected int64     `json:"corrected,omitempty"`
	Adjusted  int64     `json:"adjusted,omitempty"`
	Created   time.Time `json:"created"`
	PaidAt    time.Time `json:"paid_at,omitzero"`
}

// Movement is a change of a buyer's balance. A debit is negative.
type Movement struct {
	ID       string    `json:"id"`
	Type     string    `json:"type"`
	Amount   int64     `json:"amount"`
	Currency string    `json:"currency"`
	At       time.Time `json:"at,omitzero"`
	Merchant string    `json:"merchant,omitempty"`
	Payment  string    `json:"payment,omitempty"`
	OrderNo  string    `json:"order_no,omitempty"`
	// Number is the client's number for a refund, deposit or withdrawal.
	Number string `json:"number,omitempty"`
	// Other is the other buyer of a transfer.
	Other  string `json:"other_buyer,omitempty"`
	By     string `json:"by,omitempty"`
	Reason string `json:"reason,omitempty"`
}

// Class is what a list selects, besides a merchant, a buyer and a time. A list merges one index range for each of its classes,
// so no combination of filters reads rows that it does not return. The values are stored.
type Class uint8

const (
	// Moved is a Movement.
	Moved Class = 1
	// PaidAndMoved is a paid balance Payment that is also its buyer's Movement, which saves an ordinary payment a second row.
	PaidAndMoved Class = 2
	// Posted is a channel payment's Entry.
	Posted Class = 3
	// Audited is an Action. Routine is one that a busy platform has so often that it would hide the others.
	Audited Class = 4
	Routine Class = 5
	// Received repeats a transfer's Action for its recipient. Only a list by buyer selects it.
	Received Class = 6
)

// Methods and States are the values of a Payment. Their positions are stored, so append new ones.
var (
	Methods = []string{accounting.Balance, "card", "wechat", "alipay"}
	States  = []string{"refused", "paid", "processing", "challenged", "awaiting_payer", "authorized", "denied", "failed", "closed"}
)

// ClassOf returns the class of a Payment that is no Movement.
func ClassOf(method, state string) Class {
	const statesPerMethod = 16
	return Class(statesPerMethod*(slices.Index(Methods, method)+1) + slices.Index(States, state))
}

// PaymentClasses returns the classes of a method's payments in a state. There is none if the method lacks that state.
func PaymentClasses(method, state string) []Class {
	switch isBalance := method == accounting.Balance; {
	case isBalance && state == "paid":
		return []Class{ClassOf(method, state), PaidAndMoved}
	case state == "processing", isBalance == (state == "refused"):
		return []Class{ClassOf(method, state)}
	}
	return nil
}

func hash(text string) int64 {
	sum := sha256.Sum256([]byte(text))
	return int64(binary.BigEndian.Uint64(sum[:]) >> 1)
}

// keyOf keeps the classes of one merchant or buyer next to each other. A page compares the names, so a collision only costs time.
func keyOf(name string, class Class) int64 { return hash(name)&^math.MaxUint8 | int64(class) }

// Position orders the items. It follows from an item alone, so it is the same in every region and database.
type Position struct{ AtMS, Tie int64 }

// Newest is above every item.
var Newest = Position{math.MaxInt64, 0}

// Position returns the item's position. Its Tie is not 0.
func (item Item) Position() Position {
	return Position{item.AtMS, hash(item.Account+" "+item.Name) | 1}
}

func (p Position) compare(other Position) int {
	return cmp.Or(cmp.Compare(p.AtMS, other.AtMS), cmp.Compare(p.Tie, other.Tie))
}

// Cursor returns the position as clients see it.
func (p Position) Cursor() string { return fmt.Sprintf("%x-%016x", p.AtMS, p.Tie) }

// ParseCursor reverses Cursor. It returns Newest for "".
func ParseCursor(text string) (p Position, _ error) {
	if text == "" {
		return Newest, nil
	}
	if _, err := fmt.Sscanf(text, "%x-%x", &p.AtMS, &p.Tie); err != nil || p.Cursor() != text || p.AtMS < 0 || p.Tie < 0 {
		return p, errors.New("it must be the value of next in an earlier page")
	}
	return p, nil
}
