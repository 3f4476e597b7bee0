package dtm

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/deploy/local/web"
)

// verdict is a transaction as DTM's query shows it.
type verdict struct {
	Gid         string `json:"gid"`
	Transaction *struct {
		Status         string `json:"status"`
		RollbackReason string `json:"rollback_reason,omitempty"`
	} `json:"transaction"`
	Branches []struct {
		Branch string `json:"branch_id"`
		Op     string `json:"op"`
		Status string `json:"status"`
	} `json:"branches"`
}

// known says that DTM knows of it.
func (v *verdict) known() bool { return v.Transaction != nil }

func (v *verdict) status() string {
	if v.Transaction == nil {
		return ""
	}
	return v.Transaction.Status
}

// ended says that DTM does nothing for it any more.
func (v *verdict) ended() bool { return v.status() == "succeed" || v.status() == "failed" }

// phase is its status in the numbers of our journals.
func (v *verdict) phase() int {
	return map[string]int{"submitted": 3, "aborting": 4, "succeed": 5, "failed": 6}[v.status()]
}

// value is its status as a client reads it: submitted and aborting are decisions.
func (v *verdict) value() history.Value {
	return map[string]history.Value{"submitted": history.Committed, "succeed": history.Committed, "aborting": history.Aborted, "failed": history.Aborted, "prepared": history.Open, "": history.Open}[v.status()]
}

// query asks the servers, one after the other until one answers.
func (s *System) query(ctx context.Context, servers []string, gid string) (v verdict, err error) {
	for _, at := range servers {
		v = verdict{}
		err = web.Request{Client: &s.http, URL: at + "/query?gid=" + url.QueryEscape(gid)}.Decode(ctx, &v)
		v.Gid = gid
		if err == nil {
			break
		}
	}
	return v, err
}

// errNo is DTM's No: 409.
var errNo = errors.New("refused")

// post sends one of DTM's requests. nil is its Yes, errNo its No; all else leaves open what became of it.
func (s *System) post(ctx context.Context, at string, body any) error {
	status, said, err := web.Request{Client: &s.http, Method: http.MethodPost, URL: at, JSON: body}.Send(ctx)
	switch {
	case err != nil, status == http.StatusOK:
		return err
	case status == http.StatusConflict:
		return fmt.Errorf("%w: %.200s", errNo, said)
	}
	return fmt.Errorf("%d %s: %.200s", status, http.StatusText(status), said)
}
