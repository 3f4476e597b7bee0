package careless

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"strings"
)

// Service is a replicated participant with a debit and a credit.
type Service struct {
	// Name is its registered name. Debit and Credit are the paths before /try.
	Name, Debit, Credit string
	// URLs has its base URL by region. Balances is the path that returns minor units by account.
	URLs     map[string]string
	Balances string
	// Held names the field of Balances that has an account's holds, or is "".
	Held string
	// AccountField is a field of the payload, and AmountPath leads to its amount, which has Scale decimal places.
	AccountField string
	AmountPath   []string
	Scale        int

	isAmountText bool
	payloads     map[string]map[string]any // by account
}

// Learn takes an account's payloads for 1 and for 2 minor units. It keeps their other fields, and sets AmountPath and Scale.
func (s *Service) Learn(account string, one, two []byte) error {
	first, firstErr := decode(one)
	second, err := decode(two)
	if err := errors.Join(firstErr, err); err != nil {
		return fmt.Errorf("its payload is not a JSON object: %w", err)
	}
	paths := differingPaths(first, second)
	if len(paths) != 1 || first[s.AccountField] != account {
		return errors.New("its payload must have the amount once, and the account as a top-level string")
	}
	s.AmountPath = paths[0]
	amount := valueAt(first, s.AmountPath)
	_, fraction, _ := strings.Cut(fmt.Sprint(amount), ".")
	s.Scale = len(fraction)
	_, s.isAmountText = amount.(string)
	if units, ok := s.units(first); !ok || units != 1 {
		return errors.New("its payload must have the amount in a field of its own")
	}
	if s.payloads == nil {
		s.payloads = map[string]map[string]any{}
	}
	s.payloads[account] = first
	return nil
}

// Branch returns a correct branch.
func (s Service) Branch(id, name, account string, units int) Branch {
	b := Branch{ID: id, Name: name, Payload: with(s.payloads[account], s.AmountPath, s.amount(units, s.Scale))}
	b.Payload[s.AccountField] = account
	b.MoveTo("lockstep://" + s.Name + "/" + name)
	return b
}

func powerOfTen(scale int) *big.Int {
	return new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(scale)), nil)
}

func (s Service) amount(units, scale int) any {
	text := new(big.Rat).SetFrac(big.NewInt(int64(units)), powerOfTen(scale)).FloatString(scale)
	if s.isAmountText {
		return text
	}
	return json.Number(text)
}

// units returns a payload's amount, and whether that is a whole number of minor units. A missing amount is 0.
func (s Service) units(payload map[string]any) (int64, bool) {
	amount := valueAt(payload, s.AmountPath)
	if amount == nil {
		return 0, true
	}
	n, ok := new(big.Rat).SetString(fmt.Sprint(amount))
	if !ok || !n.Mul(n, new(big.Rat).SetInt(powerOfTen(s.Scale))).IsInt() {
		return 0, false
	}
	return n.Num().Int64(), true
}
