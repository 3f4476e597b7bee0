//go:build vendors

package channel_test

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/iso8583"
)

// In the wallet tests, the vendor's SDK sits between the adapter and the simulator. It verifies every message and signs it again.
// Each side has its own keys, so a message is accepted only if the SDK signed it.

type fields = map[string]string

// vendorPath returns a path under the directory that make test-vendors fills.
func vendorPath(t *testing.T, name string) string {
	dir := os.Getenv("LOCKSTEP_TEST_VENDORS")
	if dir == "" {
		t.Fatal("LOCKSTEP_TEST_VENDORS is not set; run make test-vendors")
	}
	return filepath.Join(dir, name)
}

// peer starts a script that answers each line of JSON with another. The script exits if a signature is wrong.
func (f *fixture) peer(program string, args ...string) func(fields) fields {
	cmd := exec.Command(program, args...)
	cmd.Stderr = os.Stderr
	stdin, inErr := cmd.StdinPipe()
	stdout, outErr := cmd.StdoutPipe()
	f.ok(errors.Join(inErr, outErr, cmd.Start()))
	f.Cleanup(func() { f.ok(errors.Join(stdin.Close(), cmd.Wait())) })
	encoder, decoder := json.NewEncoder(stdin), json.NewDecoder(stdout)
	var mu sync.Mutex
	return func(in fields) (out fields) {
		mu.Lock()
		defer mu.Unlock()
		if err := errors.Join(encoder.Encode(in), decoder.Decode(&out)); err != nil {
			f.Errorf("the SDK refused %v: %v", in, err)
		}
		return out
	}
}

func (f *fixture) writePEM(kind string, der []byte, err error) string {
	path := filepath.Join(f.TempDir(), "key.pem")
	f.ok(errors.Join(err, os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)))
	return path
}

// writePrivate uses the form that the vendor's SDK reads.
func (f *fixture) writePrivate(key *rsa.PrivateKey) string {
	if f.kind == channel.Alipay {
		return f.writePEM("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(key), nil)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return f.writePEM("PRIVATE KEY", der, err)
}

func (f *fixture) newKeys() (private, public string) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	f.ok(err)
	der, err := x509.MarshalPKIXPublicKey(&key.PublicKey)
	return f.writePrivate(key), f.writePEM("PUBLIC KEY", der, err)
}

// relayKeys returns the SDK's keys for each direction, and the adapter's key settings.
func (f *fixture) relayKeys() (outbound, inbound fields, settings []string) {
	data, err := os.ReadFile(f.settings()["private_key_file"])
	f.ok(err)
	block, _ := pem.Decode(data)
	simulated, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	f.ok(err)
	merchantPrivate, merchantPublic := f.newKeys()
	channelPrivate, channelPublic := f.newKeys()
	return fields{"verify_with": merchantPublic, "sign_with": f.writePrivate(simulated.(*rsa.PrivateKey))},
		fields{"verify_with": f.settings()["public_key_file"], "sign_with": channelPrivate},
		[]string{"private_key_file", merchantPrivate, "public_key_file", channelPublic}
}

func merged(a, b fields) fields {
	a = maps.Clone(a)
	maps.Copy(a, b)
	return a
}

// relayed runs a payment, its callback, a refund and a close through the SDK.
func (f *fixture) relayed(settings []string, intercept interceptor, resign func(callback) callback) {
	f.west = f.with(append(settings, "address", f.proxy(intercept))...)
	o := f.order("o1")
	o.Description = `茶杯 <"a" + b> 100% \`
	f.ok(f.sim.Pay(f.Context(), f.want(channel.AwaitingPayer)(f.west.Start(f.Context(), o)).PayURL))
	paid := f.want(channel.Paid)(f.west.Query(f.Context(), o))
	c := resign(f.callback())
	if notice, err := f.west.Callback(c.header, c.body); err != nil || notice != (channel.Notice{OrderID: o.ID, Result: paid}) {
		f.Errorf("the SDK's callback gave %+v, %v", notice, err)
	}
	f.want(channel.Refunded)(f.refund(o, "r1", 1))
	f.start(f.order("o2"))
	f.want(channel.Closed)(f.west.Close(f.Context(), f.order("o2")))
}

func TestVendorWeChatSDK(t *testing.T) {
	forKinds(t, []channel.Kind{channel.WeChat}, func(f *fixture) {
		sdk := f.peer("java", "-cp", vendorPath(t, "java/*")+":"+vendorPath(t, "classes"), "WeChatPeer")
		outbound, inbound, settings := f.relayKeys()
		account := f.settings()
		fromSDK := make(chan fields, 1)
		resign := func(op string, header http.Header, body []byte) []byte {
			in := merged(inbound, fields{"op": op, "body": string(body), "key_id": account["public_key_id"], "api_key_file": account["api_key_file"]})
			for name := range header {
				in[name] = header.Get(name)
			}
			out := sdk(in)
			header.Set("Wechatpay-Signature", out["signature"])
			return []byte(out["body"])
		}
		f.relayed(settings, func(r *http.Request, body []byte, forward func() wire.Response) wire.Response {
			in := merged(outbound, fields{"op": "request", "method": r.Method, "uri": r.RequestURI, "body": string(body), "key_id": account["certificate_serial"]})
			for _, pair := range regexp.MustCompile(`(\w+)="([^"]*)"`).FindAllStringSubmatch(r.Header.Get("Authorization"), -1) {
				in[pair[1]] = pair[2]
			}
			r.Header.Set("Authorization", sdk(in)["authorization"])
			resp := forward()
			resp.Body = resign("response", resp.Header, resp.Body)
			if strings.HasSuffix(r.URL.Path, "/jsapi") {
				fromSDK <- sdk(merged(in, fields{"op": "jsapi", "response": string(resp.Body)}))
			}
			return resp
		}, func(c callback) callback { return callback{c.header, resign("callback", c.header, c.body)} })

		// The simulator checks the signature of wx.requestPayment. It must accept the SDK's here, and the adapter's in TestAMiniProgramPays.
		o := f.miniProgramOrder("o3")
		ours := f.want(channel.AwaitingPayer)(f.west.Start(f.Context(), o)).PayParams
		theirs := <-fromSDK
		if ours.AppID != theirs["appId"] || ours.Package != theirs["package"] || ours.SignType != theirs["signType"] {
			f.Errorf("the adapter returns %+v, and the SDK %v", ours, theirs)
		}
		f.requestPayment(theirs, http.StatusOK)
		f.want(channel.Paid)(f.west.Query(f.Context(), o))
		c := f.callback()
		notice, err := f.west.Callback(c.header, resign("callback", c.header, c.body))
		f.want(channel.Paid)(notice.Result, err)
	})
}

func TestVendorAlipaySDK(t *testing.T) {
	forKinds(t, []channel.Kind{channel.Alipay}, func(f *fixture) {
		sdk := f.peer(vendorPath(t, "python/bin/python"), "testdata/vendors/alipay_peer.py")
		outbound, inbound, settings := f.relayKeys()
		f.relayed(settings, func(r *http.Request, body []byte, forward func() wire.Response) wire.Response {
			query := r.URL.Query()
			query.Set("sign", sdk(merged(outbound, fields{"op": "request", "body": r.URL.RawQuery + "&" + string(body)}))["sign"])
			r.URL.RawQuery = query.Encode()
			resp := forward()
			out := sdk(merged(inbound, fields{"op": "response", "body": string(resp.Body)}))
			resp.Body = fmt.Appendf(nil, `{"%s_response":%s,"sign":%q}`, strings.ReplaceAll(query.Get("method"), ".", "_"), out["content"], out["sign"])
			return resp
		}, func(c callback) callback {
			form, err := url.ParseQuery(string(c.body))
			f.ok(err)
			form.Set("sign", sdk(merged(inbound, fields{"op": "callback", "body": string(c.body)}))["sign"])
			return callback{c.header, []byte(form.Encode())}
		})
	})
}

func TestVendorISO8583WireFormat(t *testing.T) {
	forKinds(t, cards, func(f *fixture) {
		library := f.peer(vendorPath(t, "python/bin/python"), "testdata/vendors/iso8583_peer.py")
		original := "0100123456" + "0314020000" + strings.Repeat("0", 22)
		for m, want := range map[iso8583.Message]fields{
			{Type: "0100", CardToken: "4000000000000001", Processing: "000000", Amount: "000000001999", Transmitted: "0314020000", Trace: "012345",
				Terminal: "T1      ", Merchant: "800000000000001", OrderID: "order1", Currency: "048"}: {
				"t": "0100", "2": "4000000000000001", "3": "000000", "4": "000000001999", "7": "0314020000", "11": "012345",
				"41": "T1      ", "42": "800000000000001", "48": "order1", "49": "048"},
			{Type: "0210", Reference: "000000000007", Approval: "A00007", Code: "00", RefundID: "r1", Booked: "20260314020000", Original: original}: {
				"t": "0210", "37": "000000000007", "38": "A00007", "39": "00", "62": "r1", "63": "20260314020000", "90": original},
			{Type: "0800", NetworkCode: "301"}: {"t": "0800", "70": "301"},
		} {
			frame, err := m.Frame()
			f.ok(err)
			if diff := cmp.Diff(want, library(fields{"packed": string(frame[2:])})); diff != "" {
				f.Errorf("pyiso8583 (+) decodes our message differently:\n%s", diff)
			}
			packed := library(want)["packed"]
			got, err := iso8583.ReadMessage(strings.NewReader(string(binary.BigEndian.AppendUint16(nil, uint16(len(packed)))) + packed))
			if got != m || err != nil {
				f.Errorf("pyiso8583's message reads as %+v, %v; want %+v", got, err, m)
			}
		}
	})
}
