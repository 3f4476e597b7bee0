package payment

import (
	"context"
	"net/http"
)

// unavailable is a backend that cannot reach another region. The single-region service never answers so.
type unavailable struct{ Backend }

var errRegion = NewProblem("region_unavailable", "", "region west could not be read")

func (unavailable) Pay(context.Context, Request, string) (*Payment, error) { return nil, errRegion }
func (unavailable) Get(context.Context, string) (*Payment, error)          { return nil, errRegion }
func (unavailable) Ask(context.Context, string) (*Payment, error)          { return nil, errRegion }
func (unavailable) Refund(context.Context, string, RefundRequest, string) (*Refund, error) {
	return nil, errRegion
}
func (unavailable) Refunds(context.Context, string) ([]*Refund, error) { return nil, errRegion }
func (unavailable) Reverse(context.Context, ReversalRequest) (*Reversal, error) {
	return nil, errRegion
}
func (unavailable) PreOrder(context.Context, OrderRequest, string) (*Order, error) {
	return nil, errRegion
}
func (unavailable) Order(context.Context, string) (*Order, error)       { return nil, errRegion }
func (unavailable) CancelOrder(context.Context, string) (*Order, error) { return nil, errRegion }

func walkUnavailable(call caller) {
	for _, path := range []string{"/v1/payments/p", "/v1/payments/p/refunds", "/v1/orders/o"} {
		call("GET", path, "", http.StatusServiceUnavailable)
	}
	for path, body := range map[string]string{
		"/v1/payments": body1, "/v1/payments/p/ask": "", "/v1/payments/p/refunds": `{"refund_no":"r","amount":1}`, "/v1/orders/o/cancel": "",
		"/v1/orders": `{"merchant":"m","order_no":"1","items":[{"sku":"x","n":1}]}`, "/v1/reversals": `{"merchant":"m","order_no":"1","reversal_no":"v"}`,
	} {
		call("POST", path, body, http.StatusServiceUnavailable)
	}
}

// rateLimited is a backend whose merchant has used up its rate limit.
type rateLimited struct{ Backend }

func (rateLimited) Pay(context.Context, Request, string) (*Payment, error) {
	return nil, &Problem{Type: "/problems/rate_limited", Title: "Too many requests", Status: http.StatusTooManyRequests}
}
