package rights

import "net/http"

var (
	everyRight = anyOf{Pay, Read, Money, Configure}
	writers    = anyOf{Pay, Money, Configure}
)

// routes has the patterns of both private listeners. byContent narrows some of them. No right permits any other route.
var routes = map[string]anyOf{
	"POST /v1/payments":              {Pay},
	"POST /v1/payments/{id}/refunds": {Pay},
	"POST /v1/payments/{id}/ask":     {Pay},
	"POST /v1/reversals":             {Pay},
	"POST /v1/transfers":             {Pay},
	"POST /v1/orders":                {Pay},
	"POST /v1/orders/{id}/cancel":    {Pay},

	"GET /v1/payments":              {Read, Pay},
	"GET /v1/payments/{id}":         {Read, Pay},
	"GET /v1/payments/{id}/refunds": {Read, Pay},
	"GET /v1/orders/{id}":           {Read, Pay},
	"GET /payments":                 {Read, Pay},
	"GET /payments/{id}":            {Read, Pay},
	"GET /buyers/{id}":              {Read, Pay},

	"GET /state":                                      {Read},
	"GET /gateway/state":                              {Read},
	"GET /balances":                                   {Read},
	"GET /databases":                                  {Read},
	"GET /metrics":                                    {Read},
	"GET /audit":                                      {Read},
	"GET /adjustments/{number}":                       {Read},
	"GET /reports/{day}":                              {Read},
	"GET /reports/{day}/entries":                      {Read},
	"GET /buyers/{id}/history":                        {Read},
	"GET /merchants/{id}/balances":                    {Read},
	"GET /merchants/{id}/days":                        {Read},
	"GET /merchants/{id}/settlements":                 {Read},
	"GET /merchants/{id}/settlements/{cycle}":         {Read},
	"GET /merchants/{id}/settlements/{cycle}/entries": {Read},
	"GET /channels/{name}/orders":                     {Read},
	"GET /day-end/days/{day}":                         {Read},
	"GET /day-end/cases":                              {Read},
	"GET /day-end/cases/{id}":                         {Read},
	"GET /messages":                                   {Read},

	"POST /accounts/status":               {Money},
	"POST /accounts/replays":              {Money},
	"POST /adjustments":                   {Money},
	"POST /payments/{id}/refunds":         {Money},
	"POST /payments/{id}/resolve":         {Money},
	"POST /merchants/{id}/hold":           {Money},
	"POST /merchants/{id}/refund-limit":   {Money},
	"POST /merchants/{id}/earlier-income": {Money},
	"POST /settlements":                   {Money},
	"POST /day-end":                       {Money},
	"POST /day-end/cases/{id}":            {Money},

	"PUT /settings":         {Configure},
	"PATCH /settings":       {Configure},
	"PUT /merchants/{id}":   {Configure},
	"PATCH /merchants/{id}": {Configure},
	"POST /messages/resend": {Configure},

	"GET /settings":                          {Read, Configure},
	"GET /settings/versions/{version}":       {Read, Configure},
	"GET /merchants":                         {Read, Configure},
	"GET /merchants/{id}":                    {Read, Configure},
	"GET /merchants/{id}/versions/{version}": {Read, Configure},
	"GET /channels":                          {Read, Configure},

	"POST /accounts":             writers,
	"POST /accounts/deposits":    writers,
	"POST /accounts/withdrawals": writers,

	"GET /readyz":          everyRight,
	"GET /openapi.json":    everyRight,
	"GET /v1/openapi.json": everyRight,
	"GET /v1/signing-key":  everyRight,
}

// router finds a request's pattern in the same way as the service's own handlers.
var router = func() *http.ServeMux {
	mux := http.NewServeMux()
	for pattern := range routes {
		mux.Handle(pattern, http.NotFoundHandler())
	}
	return mux
}()

// Covers reports whether some right permits a pattern of http.ServeMux.
func Covers(pattern string) bool { return len(routes[pattern]) > 0 }
