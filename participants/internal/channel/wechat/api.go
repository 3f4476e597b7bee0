package wechat

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
)

// clockSkewMax limits the age of a signature, so that an old message cannot be replayed.
const clockSkewMax = 5 * time.Minute

// rejection is a verified 4xx response.
type rejection struct {
	Code    string `json:"code"`
	Message string `json:"message"`
}

func (r *rejection) Error() string {
	return fmt.Sprintf("WeChat Pay answered %.64q: %.200q", r.Code, r.Message)
}

// ChannelCode implements channel.CodeError.
func (r *rejection) ChannelCode() string { return r.Code }

// rejectedWith returns the code of a verified rejection, if it is one of codes.
func rejectedWith(err error, codes ...string) (string, bool) {
	if r, ok := errors.AsType[*rejection](err); ok && slices.Contains(codes, r.Code) {
		return r.Code, true
	}
	return "", false
}

// call sends a signed request and decodes the verified response. If out is nil, the response must be 204.
func (a *Adapter) call(ctx context.Context, method, path string, in, out any) error {
	var body []byte
	if in != nil {
		var err error
		if body, err = json.Marshal(in); err != nil {
			return wire.NotSent(err)
		}
	}
	header, err := a.sign(method, path, string(body))
	if err != nil {
		return wire.NotSent(err)
	}
	resp, err := a.client.Call(ctx, method, a.config.Address+path, header, string(body))
	if err != nil {
		return err
	}
	if err := a.verify(resp.Header, resp.Body); err != nil {
		err = fmt.Errorf("unverified WeChat Pay response (HTTP %d, %.200q): %w", resp.Status, resp.Body, err)
		if resp.Status/100 != 4 || resp.Header.Get("Wechatpay-Signature") != "" {
			return err
		}
		var r rejection
		if json.Unmarshal(resp.Body, &r) != nil || r.Code == "" {
			r.Code = "HTTP_" + strconv.Itoa(resp.Status)
		}
		return &wire.UnsignedRefusal{Code: fmt.Sprintf("%.64s", r.Code), Err: err}
	}
	switch {
	case resp.Status == http.StatusNoContent && out == nil:
		return nil
	case resp.Status == http.StatusOK && out != nil:
		if err := json.Unmarshal(resp.Body, out); err != nil {
			return fmt.Errorf("decoding the WeChat Pay response: %w", err)
		}
		return nil
	case resp.Status/100 == 4:
		r := &rejection{}
		if err := json.Unmarshal(resp.Body, r); err != nil {
			return fmt.Errorf("decoding the WeChat Pay response (HTTP %d): %w", resp.Status, err)
		}
		return r
	}
	return fmt.Errorf("WeChat Pay answered HTTP %d: %.200q", resp.Status, resp.Body)
}

// sign returns the headers of a request. path includes the query.
func (a *Adapter) sign(method, path, body string) (http.Header, error) {
	timestamp, nonce := strconv.FormatInt(time.Now().Unix(), 10), rand.Text()
	signature, err := wire.Sign(a.config.PrivateKey, method+"\n"+path+"\n"+timestamp+"\n"+nonce+"\n"+body+"\n")
	if err != nil {
		return nil, fmt.Errorf("signing the request: %w", err)
	}
	return http.Header{
		"Authorization": {fmt.Sprintf(`WECHATPAY2-SHA256-RSA2048 mchid="%s",nonce_str="%s",timestamp="%s",serial_no="%s",signature="%s"`,
			a.config.MerchantID, nonce, timestamp, a.config.CertificateSerial, signature)},
		"Accept":           {"application/json"},
		"Content-Type":     {"application/json"},
		"User-Agent":       {"lockstep"},
		"Wechatpay-Serial": {a.config.PublicKeyID},
	}, nil
}

// verify checks the signature of a response or callback.
func (a *Adapter) verify(header http.Header, body []byte) error {
	timestamp, signature := header.Get("Wechatpay-Timestamp"), header.Get("Wechatpay-Signature")
	key := a.config.PublicKey
	if id := header.Get("Wechatpay-Serial"); a.config.SecondKey != nil && id == a.config.SecondKeyID {
		key = a.config.SecondKey
	} else if signature != "" && id != a.config.PublicKeyID {
		return fmt.Errorf("the signature uses key %.64q, but public_key_id is %q", id, a.config.PublicKeyID)
	}
	if err := wire.Verify(key, timestamp+"\n"+header.Get("Wechatpay-Nonce")+"\n"+string(body)+"\n", signature); err != nil {
		return err
	}
	seconds, err := strconv.ParseInt(timestamp, 10, 64)
	if err != nil || time.Since(time.Unix(seconds, 0)).Abs() > clockSkewMax {
		return fmt.Errorf("the signature's timestamp %.20q is not within %s of this machine's clock", timestamp, clockSkewMax)
	}
	return nil
}
