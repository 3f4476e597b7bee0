package sidecar

import (
	"encoding/json"
	"math"
	"math/big"
	"reflect"
	"regexp"
	"strconv"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
)

// This file has exact decimal numbers, in JSON, in SQL and in CEL. Nothing here rounds.

// floatDigits is how many decimal digits survive a float64.
const floatDigits = 15

var decimalPattern = regexp.MustCompile(`^[-+]?(\d{1,400}(\.\d{1,400})?|\.\d{1,400})([eE][-+]?\d{1,3})?$`)

// parseDecimal returns nil if a text is no decimal number.
func parseDecimal(text string) *big.Rat {
	if !decimalPattern.MatchString(text) {
		return nil
	}
	n, _ := new(big.Rat).SetString(text) // It is nil on failure.
	return n
}

// decimalOf converts a value from JSON or CEL, or returns nil. A float64 must be short enough to prove that it has lost no digit.
func decimalOf(value any) *big.Rat {
	switch value := value.(type) {
	case int64:
		return big.NewRat(value, 1)
	case string:
		return parseDecimal(value)
	case json.Number:
		return parseDecimal(string(value))
	case float64:
		short := strconv.FormatFloat(value, 'g', floatDigits, 64)
		if again, err := strconv.ParseFloat(short, 64); err == nil && again == value {
			return parseDecimal(short)
		}
	}
	return nil
}

func formatDecimal(n *big.Rat) string {
	digits, _ := n.FloatPrec() // Sums and products of decimals are exact.
	return n.FloatString(digits)
}

// powerOfTen saturates.
func powerOfTen(exponent int) int64 {
	const mostDigits = 18
	if exponent > mostDigits {
		return math.MaxInt64
	}
	return int64(math.Pow10(exponent))
}

// unitsOf counts n in the smallest unit of a scale. It fails for nil, for further digits, and beyond 64 bits.
func unitsOf(n *big.Rat, scale int) (units int64, isExact bool) {
	if n == nil {
		return 0, false
	}
	scaled := new(big.Rat).Mul(n, big.NewRat(powerOfTen(scale), 1))
	return scaled.Num().Int64(), scaled.IsInt() && scaled.Num().IsInt64()
}

// format spells a counter's value.
func (c *column) format(units int64) string {
	return big.NewRat(units, powerOfTen(c.scale())).FloatString(c.scale())
}

// celDecimal is the result of the CEL function decimal. It has no division, whose result would need rounding.
type celDecimal struct{ n *big.Rat }

var (
	celDecimalType  = types.NewObjectType("decimal", traits.AdderType, traits.SubtractorType, traits.MultiplierType, traits.NegatorType, traits.ComparerType)
	decimalFunction = cel.Function("decimal", cel.Overload("decimal_dyn", []*cel.Type{cel.DynType}, cel.DynType, cel.UnaryBinding(celDecimal{new(big.Rat)}.Add)))
)

func (d celDecimal) with(other ref.Val, operation func(z, x, y *big.Rat) *big.Rat) ref.Val {
	n := decimalOf(other.Value())
	if n == nil {
		return types.NewErr("%s must be an exact decimal number; send it as a string", describeValue(other.Value()))
	}
	return celDecimal{operation(n, d.n, n)}
}

func (d celDecimal) Add(other ref.Val) ref.Val      { return d.with(other, (*big.Rat).Add) }
func (d celDecimal) Subtract(other ref.Val) ref.Val { return d.with(other, (*big.Rat).Sub) }
func (d celDecimal) Multiply(other ref.Val) ref.Val { return d.with(other, (*big.Rat).Mul) }
func (d celDecimal) Negate() ref.Val                { return celDecimal{new(big.Rat).Neg(d.n)} }
func (d celDecimal) Equal(other ref.Val) ref.Val {
	return types.Bool(d.Compare(other) == types.IntZero)
}
func (d celDecimal) Type() ref.Type { return celDecimalType }
func (d celDecimal) Value() any     { return json.Number(formatDecimal(d.n)) }

func (d celDecimal) Compare(other ref.Val) ref.Val {
	result := d.Subtract(other)
	if difference, isDecimal := result.(celDecimal); isDecimal {
		return types.Int(difference.n.Sign())
	}
	return result
}

func (d celDecimal) ConvertToNative(to reflect.Type) (any, error) {
	return types.String(formatDecimal(d.n)).ConvertToNative(to)
}

func (d celDecimal) ConvertToType(to ref.Type) ref.Val {
	return types.String(formatDecimal(d.n)).ConvertToType(to)
}
