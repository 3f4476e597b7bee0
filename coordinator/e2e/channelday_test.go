//go:build servers

package e2e

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/slot"
)

var (
	channelNames   = []string{"card", "card-backup", "wechat", "alipay"}
	channelMethods = []string{"card", "wechat", "alipay"}
	shanghai       = time.FixedZone("Asia/Shanghai", 8*60*60)
)

// channelDay is a deployment with the payment service in both regions and simulated channels that lose and repeat messages.
type channelDay struct {
	*activeShops
	bin        string
	gateways   map[string]*child
	operator   map[string]string // the private URLs
	subscriber *merchantClient
	merchants  []*merchantClient // the first is at home in east, the second in west

	mu                     sync.Mutex
	finished               int
	lost                   map[string]int   // lost responses by method
	net                    map[string]int64 // what each merchant's answers add up to, in fen
	paid, refunds, dollars int
	balances               int64    // what the buyers should have
	balanceEvents          []string // "TYPE PAYMENT"
	events                 map[*merchantClient][]string
}

func newChannelDay(t *testing.T, database map[string][]string) *channelDay {
	bin, err := shopProgram()
	if err != nil {
		t.Fatal(err)
	}
	d := &channelDay{activeShops: &activeShops{deployment: newDeployment(t)}, bin: bin, gateways: map[string]*child{}, operator: map[string]string{},
		lost: map[string]int{}, net: map[string]int64{}, events: map[*merchantClient][]string{}}
	addrs := freeAddrs(t, 6)
	public := []string{"http://" + addrs[0], "http://" + addrs[1]}
	simulator := startChild(t, d.path("simulator.log"), bin, "simulate-channels", "--dir", d.dir, "--service", strings.Join(public, ","), "--lose", "0.12", "--repeat", "0.2")
	eventually(t, time.Minute, "the simulator is ready", func() bool { return strings.Contains(simulator.text(), "ready") })
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err == nil {
		err = os.WriteFile(d.path("signing.pem"), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	for i, region := range regionNames {
		d.operator[region] = "http://" + addrs[2+i]
		d.gateways[region] = startChild(t, d.path("gateway-"+region+".log"), bin, append([]string{"payments", "--listen", addrs[2+i], "--gateway-listen", addrs[4+i], "--public-listen", addrs[i], "--coordinator", d.coord[region].addr.GRPC,
			"--channels", d.path([]string{"channels.yaml", "channels-2.yaml"}[i]), "--signing-key", d.path("signing.pem")}, database[region]...)...)
		d.operate(region, "GET", "/healthz", nil)
		t.Cleanup(func() {
			if t.Failed() {
				t.Logf("%s's gateway:\n%s", region, tail(d.gateways[region].text()))
			}
		})
	}
	d.succeed("participant", "set", "gateway", "--placement", "replicated", "--account-field", "account", "--endpoint", "east=http://"+addrs[4]+",west=http://"+addrs[5])
	d.succeed("participant", "set", "payments", "--placement", "replicated", "--account-field", "account", "--endpoint", "east="+d.operator["east"]+",west="+d.operator["west"])
	d.subscriber = newMerchantClient(t, "", key.Public().(ed25519.PublicKey), nil)
	cny := []string{"CNY"}
	d.operate("east", "PUT", "/settings", m{
		"zone": "Asia/Shanghai", "rates": m{"USD/CNY": "7.25"}, "channel_timeout_ms": 1000, "notify_retry_seconds": []int{1, 1, 2, 2, 4, 4}, "routing": m{"breaker_seconds": 1},
		"channels":    m{"card": m{"currencies": []string{"CNY", "USD"}}, "card-backup": m{"currencies": []string{"CNY", "USD"}, "cost": m{"basis_points": 50}}, "wechat": m{"currencies": cny}, "alipay": m{"currencies": cny}},
		"subscribers": m{"points": m{"url": d.subscriber.receiver.URL}},
		"risk":        []m{{"name": "blocked", "when": "payer == 'mallory'", "action": "deny"}, {"name": "abroad", "when": "country == 'FR'", "action": "challenge"}},
	})
	// West would otherwise use its cached default settings for up to a second after these have replicated.
	eventually(t, time.Minute, "west has read the settings", func() bool {
		return bytes.Contains(d.operate("west", "GET", "/settings", nil), []byte("card-backup"))
	})
	for _, id := range []string{d.accounts.staying[1], d.accounts.west[1]} {
		c := newMerchantClient(t, id, key.Public().(ed25519.PublicKey), public)
		d.merchants = append(d.merchants, c)
		d.operate("west", "PUT", "/merchants/"+id, c.settings())
		d.operate("west", "POST", "/accounts", m{"kind": "buyer", "id": id, "balance": 1_000_000})
		d.operate("west", "POST", "/accounts", m{"kind": "article", "id": id, "balance": 1_000_000})
		d.balances += 1_000_000
		d.balanceEvents = append(d.balanceEvents, "balance.opening opening")
	}
	return d
}

func (d *channelDay) path(name string) string { return filepath.Join(d.dir, name) }

// operate repeats an operator's request until it succeeds.
func (d *channelDay) operate(region, method, path string, request any) (text []byte) {
	d.t.Helper()
	body, err := json.Marshal(request)
	for deadline := time.Now().Add(2 * time.Minute); err == nil; time.Sleep(100 * time.Millisecond) {
		var r *http.Request
		if r, err = http.NewRequest(method, d.operator[region]+path, bytes.NewReader(body)); err != nil {
			break
		}
		status, text, failure := exchange(r)
		if (status == http.StatusOK || status == http.StatusNoContent) && failure == nil {
			return text
		}
		if status/100 == 4 || time.Now().After(deadline) {
			err = fmt.Errorf("%d %s (%v)", status, text, failure)
		}
	}
	d.t.Fatalf("%s %s in %s: %v", method, path, region, err)
	return nil
}

// purchase makes the merchant's nth order. Some are declined, denied, challenged, abandoned, in dollars or refunded.
func (d *channelDay) purchase(c *merchantClient, method string, n int) error {
	if method == "balance" {
		return d.payFromBalance(c, n)
	}
	amount, toFen := int64(400*(1+n)), func(minor int64) int64 { return minor }
	order, want := m{"order_no": method + strconv.Itoa(n), "method": method, "amount": amount, "currency": "CNY", "description": `茶, "green" & co`}, "paid"
	if method == "card" {
		order["card_token"] = "4111111111111111"
	}
	switch {
	case n%7 == 1 && method == "card":
		order["currency"], toFen = "USD", func(minor int64) int64 { return minor * 725 / 100 }
	case n%14 == 0:
		order["top_up"], toFen = d.merchants[1].id, func(int64) int64 { return 0 }
	case n%7 == 2:
		order["country"] = "FR"
	case n%7 == 4 && method == "card":
		order["card_token"], want = "4000000000000002", "failed"
	case n%7 == 4:
		want = "closed"
	case n%7 == 5:
		order["payer"], want = "mallory", "denied"
	}
	p, err := c.post("/v1/payments", order)
	path := "/v1/payments/" + p.ID
	if err == nil && p.State == "challenged" {
		p, err = c.post(path+"/challenge", m{"passed": true})
	}
	for err == nil && p.State == "awaiting_payer" {
		if want == "closed" {
			p, err = c.post(path+"/close", m{})
		} else if err = scanCode(p.PayURL); err == nil {
			time.Sleep(200 * time.Millisecond)
			p, err = c.post("/v1/payments", order)
		}
	}
	if err != nil || p.State != want && p.Reason != "channel_unavailable" {
		return fmt.Errorf("%v ended as %+v, want %s (%v)", order, p, want, err)
	}
	refund := channelPayment{}
	if p.State == "paid" && n%2 == 1 {
		if refund, err = c.post(path+"/refunds", m{"refund_no": "r", "amount": 200}); err != nil || refund.State != "refunded" {
			return fmt.Errorf("the refund of %v: %+v (%v)", order, refund, err)
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.finished++
	d.events[c] = append(d.events[c], "payment."+p.State+" "+p.ID)
	for _, a := range p.Attempts {
		if a.Code == "lost_response" {
			d.lost[method]++
		}
	}
	if p.State == "paid" {
		d.paid, d.net[c.id] = d.paid+1, d.net[c.id]+toFen(amount)*99/100
		if order["top_up"] != nil {
			d.balances += amount
		}
		if order["currency"] == "USD" {
			d.dollars++
		}
	}
	if refund.ID != "" {
		d.refunds, d.net[c.id], d.events[c] = d.refunds+1, d.net[c.id]-toFen(200), append(d.events[c], "refund.refunded "+refund.ID)
	}
	return nil
}

// payFromBalance alternates between the buyers of both regions.
func (d *channelDay) payFromBalance(c *merchantClient, n int) error {
	checkout := &merchantClient{t: d.t, key: c.key, regions: []string{d.operator["east"], d.operator["west"]}}
	p, err := checkout.post("/v1/payments", purchase("balance"+strconv.Itoa(n), d.merchants[n%2].id, c.id, 300, 1))
	if err != nil || p.State != "paid" {
		return fmt.Errorf("balance order %d of %s: %+v (%v)", n, c.id, p, err)
	}
	spent, events := int64(300), []string{"payment.paid " + p.ID}
	if n%3 == 0 {
		if refund, err := c.post("/v1/payments/"+p.ID+"/refunds", m{"refund_no": "r", "amount": 50}); err != nil || refund.State != "refunded" {
			return fmt.Errorf("the refund of %s: %+v (%v)", p.ID, refund, err)
		}
		spent, events = 250, append(events, "refund.refunded "+p.ID)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.net[c.id] += spent - 3
	d.balances -= spent
	d.balanceEvents = append(d.balanceEvents, events...)
	return nil
}

func scanCode(url string) error {
	r, err := http.NewRequest("POST", url, nil)
	if err != nil {
		return err
	}
	if status, text, err := exchange(r); err != nil || status/100 != 2 {
		return fmt.Errorf("the payer's scan: %d %s (%v)", status, text, err)
	}
	return nil
}

// startLoad runs one client for each merchant and method. stop lets each finish its order, and waits for the channel clients.
// It cannot wait for the balance clients: the refund of an unreplicated payment is in doubt until its region has recovered.
func (d *channelDay) startLoad() (stop func(), finished func() bool) {
	var channelClients, balanceClients sync.WaitGroup
	var running atomic.Int32
	closing := make(chan bool)
	for _, c := range d.merchants {
		for _, method := range append([]string{"balance"}, channelMethods...) {
			clients := &channelClients
			if method == "balance" {
				clients = &balanceClients
			}
			running.Add(1)
			clients.Go(func() {
				defer running.Add(-1)
				for n := 0; ; n++ {
					if err := d.purchase(c, method, n); err != nil {
						d.t.Error(err)
						return
					}
					select {
					case <-closing:
						return
					case <-time.After(200 * time.Millisecond):
					}
				}
			})
		}
	}
	stop = sync.OnceFunc(func() { close(closing); channelClients.Wait() })
	d.t.Cleanup(balanceClients.Wait)
	d.t.Cleanup(stop)
	return stop, func() bool { return running.Load() == 0 }
}

// await waits until a condition on the clients' records holds.
func (d *channelDay) await(what string, condition func() bool) {
	d.t.Helper()
	eventually(d.t, 4*time.Minute, what, func() bool {
		if d.t.Failed() {
			d.t.FailNow()
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		return condition()
	})
}

// moreOrders waits until a merchant has finished n more orders.
func (d *channelDay) moreOrders(c *merchantClient, n int) {
	d.t.Helper()
	goal := 0
	d.await(fmt.Sprintf("%s has %d more results", c.id, n), func() bool {
		if goal == 0 {
			goal = len(d.events[c]) + n
		}
		return len(d.events[c]) >= goal
	})
}

var matchedPattern = regexp.MustCompile(`(\d+) matched`)

// reconcile compares a channel's statement with the gateway's orders through the command line.
func (d *channelDay) reconcile(name, day string, edit func(orders []byte) []byte) (matched int, err error) {
	d.t.Helper()
	var file []byte
	eventually(d.t, time.Minute, "the statement is downloaded", func() bool {
		file, err = exec.Command(d.bin, "statement", "--channels", d.path("channels.yaml"), "--channel", name, "--day", day, "--out", d.path("statements-"+name)).Output()
		return err == nil
	})
	if err := os.WriteFile(d.path("orders.csv"), edit(d.operate("west", "GET", "/channels/"+name+"/orders?day="+day, nil)), 0o600); err != nil {
		d.t.Fatal(err)
	}
	out, err := exec.Command(program, "recon", "compare", "--partial", strings.TrimSpace(string(file)), "--mapping", d.path("recon-"+name+".yaml"), "--orders", d.path("orders.csv"), "--html", d.path("report.html")).CombinedOutput()
	match := matchedPattern.FindSubmatch(out)
	if err != nil || match == nil {
		return 0, fmt.Errorf("%s on %s: %v\n%s", name, day, err, out)
	}
	return strconv.Atoi(string(match[1]))
}

// Not parallel: a call takes about 15 round trips to MariaDB, and on a busy machine west cannot carry the load.
func TestABusinessDayWithFourMethodsAndAFailover(t *testing.T) {
	postgres, mariadb := freshDatabase(t, "LOCKSTEP_TEST_POSTGRES_URL"), freshDatabase(t, "LOCKSTEP_TEST_MYSQL_URL")
	database := map[string][]string{"east": {"--db", postgres}, "west": {"--db", mariadb, "--barrier-schema", filepath.Base(mariadb),
		"--gateway-barrier-schema", filepath.Base(freshDatabase(t, "LOCKSTEP_TEST_MYSQL_URL"))}}
	today := func() string { return time.Now().In(shanghai).Format(time.DateOnly) }
	d, firstDay := newChannelDay(t, database), today()
	stop, finished := d.startLoad()
	eastern := d.merchants[0]
	d.moreOrders(eastern, 12)
	d.broker["east"].kill() // From here on, east's changes reach only the arbiter.
	d.moreOrders(eastern, 6)
	d.manualSteps("east")
	d.killRegion("east")
	d.gateways["east"].kill()
	var slots []string
	for n := 0; n < slot.Count; n += 2 {
		slots = append(slots, strconv.Itoa(n))
	}
	d.failOverEast("allow", strings.Join(slots, ","))
	d.moreOrders(eastern, 12)
	d.await("every method has lost a response", func() bool { return len(d.lost) == len(channelMethods) && d.dollars > 0 && d.refunds > 0 })
	stop()
	d.manualStepsSurvived("west")

	var matched int
	days := slices.Compact([]string{firstDay, today()}) // two if the test ran over midnight
	for _, day := range days {
		for _, name := range channelNames {
			n, err := d.reconcile(name, day, func(orders []byte) []byte { return orders })
			if matched += n; err != nil {
				t.Error(err)
			}
		}
	}
	if matched != d.paid+d.refunds {
		t.Errorf("%d statement lines matched, but the merchants saw %d payments and %d refunds", matched, d.paid, d.refunds)
	}
	if !slices.ContainsFunc(days, func(day string) bool {
		_, err := d.reconcile("wechat", day, func(orders []byte) []byte { return bytes.ReplaceAll(orders, []byte(",paid,"), []byte(",failed,")) })
		return err != nil && strings.Contains(err.Error(), "unresolved differences")
	}) {
		t.Error("the comparison passes with wrong orders")
	}

	cycle := m{"cycle": today(), "early": true}
	d.gateways["east"] = startChild(t, d.gateways["east"].log, d.bin, d.gateways["east"].cmd.Args[1:]...)
	d.revive("east")
	eventually(t, 3*time.Minute, "east's unreplicated payments are recovered and booked", func() bool {
		_, err := d.lockstep("region", "divergence", "--settle", "--reason", "test", "--context", d.file)
		return err == nil && finished() && !slices.ContainsFunc(d.merchants, func(c *merchantClient) bool {
			return !bytes.Contains(d.operate("west", "GET", "/merchants/"+c.id+"/balances", nil), fmt.Appendf(nil, `"merchant":{"CNY":%d}`, d.net[c.id]))
		})
	})
	d.dayEnded(today(), len(days) == 1)
	d.settled("west", cycle)
	d.settled("east", cycle)
	d.consistent()
	d.booksBalance(today())
	d.listed("west", cycle)
	d.listed("east", cycle)
	t.Logf("%d orders, %d paid, %d refunds; lost responses %v", d.finished, d.paid, d.refunds, d.lost)
}

// dayEnded has the service reconcile and settle a day. whole means that the day has all of the test's payments.
func (d *channelDay) dayEnded(day string, whole bool) {
	d.t.Helper()
	var report struct {
		Channels map[string]struct{ Matched, Cases int }
		Settled  bool
	}
	noError(d.t, json.Unmarshal(d.operate("west", "POST", "/day-end", m{"day": day, "early": true}), &report))
	matched, cases := 0, 0
	for _, c := range report.Channels {
		matched, cases = matched+c.Matched, cases+c.Cases
	}
	if !report.Settled || cases > 0 || whole && matched != d.paid+d.refunds {
		d.t.Errorf("the day ended with %+v, after %d payments and %d refunds", report, d.paid, d.refunds)
	}
}

// settled requires payouts that equal the merchants' own records.
func (d *channelDay) settled(region string, cycle m) {
	d.t.Helper()
	var result struct {
		Settlements []struct {
			Merchant string
			Payouts  []struct{ Amount int64 }
		}
	}
	err, got := json.Unmarshal(d.operate(region, "POST", "/settlements", cycle), &result), map[string]int64{}
	for _, st := range result.Settlements {
		for _, payout := range st.Payouts {
			got[st.Merchant] += payout.Amount
		}
	}
	if err != nil || !reflect.DeepEqual(got, d.net) {
		d.t.Errorf("%s paid out %v, want %v (%v)", region, got, d.net, err)
	}
}

// consistent waits until both regions have the same books, nothing is owed, and every notification has arrived.
func (d *channelDay) consistent() {
	d.t.Helper()
	var east, west []byte
	defer func() { d.t.Logf("east: %swest: %s", east, west) }()
	eventually(d.t, 3*time.Minute, "the regions agree and nothing is pending", func() bool {
		east, west = d.operate("east", "GET", "/gateway/state", nil), d.operate("west", "GET", "/gateway/state", nil)
		return bytes.Equal(east, west) && !bytes.Contains(west, []byte("pending")) && !bytes.Contains(west, []byte("unbooked"))
	})
	var state struct {
		Unresolved, Faults []string
		Balances           map[string]map[string]int64
	}
	err := json.Unmarshal(west, &state)
	if total := d.net[d.merchants[0].id] + d.net[d.merchants[1].id]; err != nil || len(state.Unresolved)+len(state.Faults) > 0 || state.Balances["merchant"] != nil || state.Balances["payouts"]["CNY"] != total {
		d.t.Errorf("the books are not settled at %d (%v)", total, err)
	}
	want := slices.Clone(d.balanceEvents)
	for c, events := range d.events {
		for _, event := range events {
			if strings.HasPrefix(event, "payment.paid") || strings.HasPrefix(event, "refund.refunded") {
				want = append(want, event)
			}
			if _, received := c.events.Load(event); !received {
				d.t.Errorf("%s was not notified of %s", c.id, event)
			}
		}
	}
	var got []string
	for event := range d.subscriber.events.Range {
		got = append(got, strings.Split(event.(string), "-")[0])
	}
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		d.t.Errorf("the subscriber received %v, want %v", got, want)
	}
	for _, region := range regionNames {
		var money struct {
			Buyer  struct{ Balance int64 }
			Faults []string
		}
		eventually(d.t, time.Minute, region+"'s buyers have what they were told", func() bool {
			noError(d.t, json.Unmarshal(d.operate(region, "GET", "/state", nil), &money))
			return money.Buyer.Balance == d.balances && len(money.Faults) == 0
		})
	}
	d.succeed("drift", "verify")
}
