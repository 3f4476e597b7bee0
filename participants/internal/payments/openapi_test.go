package payments

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"
	"github.com/getkin/kin-openapi/routers/legacy"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/openapi"
)

// contract compares the exchanges of every test in this package with an OpenAPI document.
type contract struct {
	document *openapi3.T
	router   routers.Router
}

// newContract also refuses the fields that the document does not name.
func newContract(read func() (json.RawMessage, error)) func() contract {
	return sync.OnceValue(func() contract {
		text, err := read()
		if err != nil {
			panic(err)
		}
		strict := bytes.ReplaceAll(text, []byte(`"properties":{`), []byte(`"additionalProperties":false,"properties":{`))
		document, err := openapi3.NewLoader().LoadFromData(strict)
		if err != nil {
			panic(err)
		}
		router, err := legacy.NewRouter(document) // It validates the document.
		if err != nil {
			panic(err)
		}
		return contract{document, router}
	})
}

var merchantContract, operatorContract = newContract(openapi.Merchant), newContract(openapi.Operator)

// serve checks every response of a documented route, and the request if it has succeeded.
func (c contract) serve(t *testing.T, h http.Handler, r *http.Request) *httptest.ResponseRecorder {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		t.Error(err)
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	sent, w := r.Clone(r.Context()), serve(h, r)
	route, parameters, err := c.router.FindRoute(sent)
	if err != nil || route.Path == "/payments" && sent.URL.Query().Has("order_no") || w.Code == http.StatusNotFound && !json.Valid(w.Body.Bytes()) {
		return w
	}
	sent.Body = io.NopCloser(bytes.NewReader(body))
	sent.Header.Set("Content-Type", "application/json")
	options := &openapi3filter.Options{
		AuthenticationFunc: openapi3filter.NoopAuthenticationFunc, IncludeResponseStatus: true, SkipSettingDefaults: true,
		ExcludeResponseBody: strings.HasPrefix(w.Header().Get("Content-Type"), "text/"),
	}
	request := &openapi3filter.RequestValidationInput{Request: sent, PathParams: parameters, Route: route, Options: options}
	if w.Code < http.StatusBadRequest {
		err = openapi3filter.ValidateRequest(r.Context(), request)
	}
	if err == nil {
		response := &openapi3filter.ResponseValidationInput{RequestValidationInput: request, Status: w.Code, Header: w.Header(), Options: options}
		err = openapi3filter.ValidateResponse(r.Context(), response.SetBodyBytes(w.Body.Bytes()))
	}
	if err != nil {
		t.Errorf("%s %s does not follow the OpenAPI document: %.600v", sent.Method, sent.URL, err)
	}
	return w
}

func TestTheOpenAPIDocumentHasEverySignedRoute(t *testing.T) {
	source, err := os.ReadFile("public.go")
	must(t, err)
	routes := regexp.MustCompile(`mux\.Handle\("(\w+) (/v1/[^"]+)"`).FindAllStringSubmatch(string(source), -1)
	documented := 1 // the document itself
	for _, item := range merchantContract().document.Paths.Map() {
		documented += len(item.Operations())
	}
	equal(t, "operations", documented, len(routes))
	for _, route := range routes {
		if item := merchantContract().document.Paths.Value(route[2]); route[2] != "/v1/openapi.json" && (item == nil || item.GetOperation(route[1]) == nil) {
			t.Errorf("%s %s is not documented", route[1], route[2])
		}
	}
}

func TestTheOpenAPIDocumentHasEveryOperatorRoute(t *testing.T) {
	source, err := os.ReadFile("operator.go")
	must(t, err)
	notForOperators := []string{
		"GET /healthz", "GET /readyz", "GET /metrics", "GET /openapi.json", "POST /lockstep/read",
		"POST /v1/payments", "POST /v1/payments/{id}/refunds", "GET /v1/signing-key", // The other two documents have these.
	}
	var served, documented []string
	for _, match := range regexp.MustCompile(`\("((?:GET|POST|PUT|PATCH|DELETE) /[^"]*)"`).FindAllStringSubmatch(string(source), -1) {
		if route := match[1]; route == "GET /state" {
			served = append(served, "GET /gateway/state") // At --listen, /state belongs to the balance API.
		} else if !slices.Contains(notForOperators, route) {
			served = append(served, route)
		}
	}
	for path, item := range operatorContract().document.Paths.Map() {
		for method := range item.Operations() {
			documented = append(documented, method+" "+path)
		}
	}
	for _, route := range served {
		if !slices.Contains(documented, route) {
			t.Errorf("%s is not documented", route)
		}
	}
	for _, route := range documented {
		if !slices.Contains(served, route) {
			t.Errorf("%s is documented, but not served", route)
		}
	}
}

// It downloads the generator that testdata/client/go.mod pins.
func TestAGeneratedClientUsesEveryOperation(t *testing.T) {
	if testing.Short() {
		t.Skip("it builds a generator")
	}
	f := newBusinessDay(t, nil)
	public, private := httptest.NewServer(f.PublicHandler()), httptest.NewServer(f.JoinedHandler())
	t.Cleanup(public.Close)
	t.Cleanup(private.Close)
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS("testdata/client")))
	run := func(args ...string) {
		command := exec.CommandContext(t.Context(), "go", args...)
		command.Dir = dir
		if out, err := command.CombinedOutput(); err != nil {
			t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
	program, err := os.ReadFile("testdata/client/main.go")
	must(t, err)
	for name, url := range map[string]string{"merchant": public.URL + "/v1/openapi.json", "operator": private.URL + "/openapi.json"} {
		must(t, os.MkdirAll(filepath.Join(dir, name), 0o700))
		run("tool", "oapi-codegen", "-generate", "types,client", "-package", name, "-o", name+"/client.go", url)
		for _, item := range map[string]contract{"merchant": merchantContract(), "operator": operatorContract()}[name].document.Paths.Map() {
			for _, operation := range item.Operations() {
				if call := name + "API." + operation.OperationID + "WithResponse("; !strings.Contains(strings.ToLower(string(program)), strings.ToLower(call)) {
					t.Errorf("the client never calls %s", call)
				}
			}
		}
	}
	run("run", ".", public.URL, private.URL)
}
