package bulk

import (
	"math/bits"
	"strconv"
	"sync/atomic"
)

// Plan makes PostgreSQL plan a lookup again as its table grows.
//
// A prepared statement keeps its plan until the table is next analyzed. A plan made for a nearly empty table may scan all of it,
// and a busy service adds hundreds of thousands of rows before that happens.
type Plan struct{ keys atomic.Uint64 }

// Tag counts a lookup of n keys, and returns a comment to append to its statement. The comment changes whenever the count has
// doubled, so the driver prepares a new statement. Rows are looked up before they are added, so the count bounds the growth.
func (p *Plan) Tag(n int) string {
	const firstPlanKeys = 255
	return " /* plan " + strconv.Itoa(bits.Len64(p.keys.Add(uint64(n))|firstPlanKeys)) + " */"
}
