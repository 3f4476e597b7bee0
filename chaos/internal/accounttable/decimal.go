package accounttable

import (
	"fmt"
	"math/big"
)

func unit(scale int) *big.Int { return new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(scale)), nil) }

// Decimal writes minor units with scale decimal places.
func Decimal(units int64, scale int) string {
	return new(big.Rat).SetFrac(big.NewInt(units), unit(scale)).FloatString(scale)
}

// Units is the inverse of Decimal. It never rounds.
func Units(decimal string, scale int) (int64, error) {
	n, ok := new(big.Rat).SetString(decimal)
	if !ok || !n.Mul(n, new(big.Rat).SetInt(unit(scale))).IsInt() || !n.Num().IsInt64() {
		return 0, fmt.Errorf("%q is not an amount with %d decimal places", decimal, scale)
	}
	return n.Num().Int64(), nil
}
