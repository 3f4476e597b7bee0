package e2e

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/participants/ledger"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// storesWith returns the stores whose files contain text.
func (d *deployment) storesWith(text string) []string {
	d.t.Helper()
	var stores []string
	for name, dir := range map[string]string{
		"east": dataDir(d.coord["east"]), "west": dataDir(d.coord["west"]), "broker": filepath.Join(d.dir, "beast"), "arbiter": filepath.Join(d.dir, "m0"),
	} {
		err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() || strings.HasSuffix(path, ".tmp") { // etcd's next, empty log segment
				return err
			}
			content, err := os.ReadFile(path)
			if bytes.Contains(content, []byte(text)) {
				if strings.HasPrefix(entry.Name(), "journal.db") {
					stores = append(stores, name+"-journal")
				} else {
					stores = append(stores, name)
				}
			}
			return err
		})
		if err != nil {
			d.t.Fatal(err)
		}
	}
	slices.Sort(stores)
	return slices.Compact(stores)
}

// adopt sends a decided, unencrypted record to a region, as import-dtm does.
func (d *deployment) adopt(region, gid, target string) {
	d.t.Helper()
	branch := txn.Branch{ID: "01", Confirm: target, Cancel: target, One: txn.OpState{Status: txn.OpDone}}
	row := (&sample.Maker{Epoch: uint64(slot.Initial(1))}).Row(sample.Payment{Gid: txn.Gid(gid), BegunAt: time.Now().UnixMilli(), Decided: true, Branches: []txn.Branch{branch}})
	tx, err := record.FromParts(row.Closed, nil, record.Head{}, record.Head{}, 0, 0)
	if err != nil {
		d.t.Fatal(err)
	}
	raw, err := tx.Encode()
	if err != nil {
		d.t.Fatal(err)
	}
	response, err := http.Post("http://"+d.coord[region].addr.Admin+"/v1/adopt", "application/json", strings.NewReader(`"`+base64.StdEncoding.EncodeToString(raw)+`"`))
	if err != nil {
		d.t.Fatal(err)
	}
	if err := response.Body.Close(); err != nil || response.StatusCode != http.StatusOK {
		d.t.Fatalf("adopt: %s, %v", response.Status, err)
	}
}

func TestEncryptionAtRest(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	east, west := d.coord["east"], d.coord["west"]
	payer, payee := d.accounts.staying[1], d.accounts.staying[2]
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer receiver.Close()
	keyset := filepath.Join(d.dir, "keyset.json")

	run := func(args ...string) string {
		t.Helper()
		out, err := exec.Command(program, args...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
		return string(out)
	}
	restart := func(c *coordinator, flags ...string) {
		c.kill()
		c.args = append(slices.DeleteFunc(c.args, func(arg string) bool { return strings.HasPrefix(arg, "--keyset") }), flags...)
		c.restart()
	}
	awaitLog := func(c *coordinator, pattern string) {
		t.Helper()
		eventually(t, time.Minute, "the log has "+pattern, func() bool { return regexp.MustCompile(pattern).MatchString(c.log()) })
	}
	// pay puts secret into a payload, a header, a URL's password and query, and a topic subscription.
	var payments []client.Tx
	pay := func(secret string) {
		t.Helper()
		target := strings.Replace(receiver.URL, "//", "//user:"+secret+"@", 1) + "/?key=" + secret
		tx := d.payment(fmt.Sprint(len(payments)), payer, payer, payee, 10)
		tx.Messages = []client.Message{{ID: "receipt", URL: target, Payload: fmt.Appendf(nil, `{"card":%q}`, secret)}}
		tx.Options = client.Options{Headers: map[string]string{"X-Key": secret}, Durability: client.Global}
		d.wantOutcome("east", tx, true)
		response, err := http.Get("http://" + east.addr.HTTP + "/api/dtmsvr/subscribe?" + url.Values{"topic": {fmt.Sprint(len(payments))}, "url": {target}}.Encode())
		if err != nil {
			t.Fatal(err)
		}
		if err := response.Body.Close(); err != nil || response.StatusCode != http.StatusOK {
			t.Fatalf("subscribe: %s, %v", response.Status, err)
		}
		payments = append(payments, tx)
	}
	awaitPayments := func(region string) {
		t.Helper()
		d.awaitWallet(region, payee, deposit+10*int64(len(payments)), ledger.Open)
	}

	// The search finds unencrypted data in every store.
	run("keyset", "create", keyset)
	restart(east, "--keyset="+keyset, "--keyset-read-only")
	pay("visible-secret")
	awaitPayments("west")
	if got, want := d.storesWith("visible-secret"), []string{"arbiter", "broker", "east", "east-journal", "west-journal"}; !slices.Equal(got, want) {
		t.Fatalf("unencrypted data is in %v, want %v", got, want)
	}

	// A region without the key waits, and catches up when it gets the key.
	restart(east, "--keyset="+keyset)
	pay("hidden-secret")
	awaitLog(west, "the data needs key [0-9]+, but no keyset is configured")
	restart(west, "--keyset="+keyset)
	awaitPayments("west")

	oldKeyset := filepath.Join(d.dir, "old-keyset.json")
	if content, err := os.ReadFile(keyset); err != nil || os.WriteFile(oldKeyset, content, 0o600) != nil {
		t.Fatal("cannot copy the keyset", err)
	}
	key := strings.Fields(run("keyset", "add", keyset))[2]
	awaitLog(west, "keyset loaded.*"+key)
	run("keyset", "promote", keyset, "--key", key)
	if list := run("keyset", "list", keyset); !regexp.MustCompile(key + ` +encrypts`).MatchString(list) {
		t.Fatalf("key %s is not primary:\n%s", key, list)
	}
	awaitLog(east, "primary="+key)
	pay("hidden-secret")
	awaitPayments("west")

	// Without its key, a transaction is an error and is not run again.
	restart(east, "--keyset="+oldKeyset)
	eventually(t, time.Minute, "a repeat reports the missing key", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, err := east.client().Execute(ctx, payments[2], client.Decided)
		if err == nil {
			t.Fatal("a repeat succeeded without the key")
		}
		return strings.Contains(err.Error()+east.log(), "the data needs key "+key)
	})
	restart(east, "--keyset="+keyset)
	d.wantOutcome("east", payments[2], true)

	// Drift scans compare encrypted records, and store their findings encrypted.
	regions, err := os.ReadFile(d.file)
	if err != nil {
		t.Fatal(err)
	}
	withKeyset := filepath.Join(d.dir, "regions-with-keyset.yaml")
	if err := os.WriteFile(withKeyset, append(regions, "keyset: "+keyset...), 0o600); err != nil {
		t.Fatal(err)
	}
	d.level(time.Minute)
	scan := []string{"--context", withKeyset, "--settle", "1s"}
	run(append([]string{"drift", "verify"}, scan...)...)
	d.alterWallet("west", "UPDATE ledger_account SET credits_posted = credits_posted + 3 WHERE id = ?", payee)
	if out, err := exec.Command(program, append([]string{"drift", "run"}, scan...)...).CombinedOutput(); !bytes.Contains(out, []byte(payee)) {
		t.Fatalf("drift was not found: %v\n%s", err, out)
	}
	d.awaitOutput("drift list", false, "no keyset is configured")
	run("drift", "apply", "--context", withKeyset)
	awaitPayments("west")

	d.adopt("east", "{"+payer+"}imported", receiver.URL+"/?key=hidden-secret")

	d.killRegion("east")
	failover := d.failover("east", "west", "--at-risk", "allow", "--fenced-by", "power", "--slots", fmt.Sprintf("%d,%d", slot.Of(payer), slot.Of(payee)))
	if code := failover.ended(2 * time.Minute); code != 0 {
		t.Fatalf("exit %d:\n%s", code, failover.text())
	}
	for _, tx := range payments {
		d.wantOutcome("west", tx, true)
	}
	d.wantOutcome("west", d.payment("after", payer, payer, payee, 1), true)
	d.awaitWallet("west", payee, deposit+31, ledger.Open)
	if got := d.storesWith("hidden-secret"); len(got) > 0 {
		t.Errorf("the secret is readable in %v", got)
	}
}
