package protocoltest

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

const (
	vectorsFile = "../../protocol/vectors.json"
	schemaFile  = "../../protocol/schema.json"
)

type vectors struct {
	Slots []struct {
		ID   string
		Slot int
	}
	Cases []struct {
		Name, Capability string
		Placements       []string
		Steps            []step
	}
}

type step struct {
	At, Method, Path         string
	Query, Headers           map[string]any
	Body, Response, Includes any
	RawBody                  string `json:"raw_body"`
	BodyFromStep             *int   `json:"body_from_step"`
	Status                   int
	Funds                    *struct{ Available, Held int64 }
}

func (s step) route() string {
	return s.Method + " " + strings.Replace(s.Path, "/debit/", "/{branch}/", 1)
}

type schema struct {
	Routes map[string]struct {
		RequiredFor                       []string `json:"required_for"`
		Query, Headers, Request, Response string
	} `json:"x-routes"`
}

func load[T any](t *testing.T, file string) (value T) {
	raw, err := os.ReadFile(file)
	must(t, err)
	must(t, json.Unmarshal(raw, &value))
	return value
}

// matches compares JSON values. An object may have more fields than expected, unless the expected one is empty.
func matches(want, got any) bool {
	switch want := want.(type) {
	case map[string]any:
		object, ok := got.(map[string]any)
		for name, value := range want {
			ok = ok && matches(value, object[name])
		}
		return ok && (len(want) > 0 || len(object) == 0)
	case []any:
		items, ok := got.([]any)
		return ok && slices.EqualFunc(want, items, matches)
	}
	return want == got
}

func send(t *testing.T, base string, s step) (status int, answer any) {
	body, query := []byte(s.RawBody), url.Values{}
	if s.Body != nil {
		var err error
		body, err = json.Marshal(s.Body)
		must(t, err)
	}
	for name, value := range s.Query {
		query.Set(name, value.(string))
	}
	request, err := http.NewRequest(s.Method, base+s.Path+"?"+query.Encode(), bytes.NewReader(body))
	must(t, err)
	for name, value := range s.Headers {
		request.Header.Set(name, value.(string))
	}
	response, err := http.DefaultClient.Do(request)
	must(t, err)
	raw, err := io.ReadAll(response.Body)
	must(t, err)
	must(t, response.Body.Close())
	must(t, json.Unmarshal(raw, &answer))
	return response.StatusCode, answer
}

func TestSlotVectors(t *testing.T) {
	slots := load[vectors](t, vectorsFile).Slots
	if len(slots) == 0 {
		t.Fatal("no vectors")
	}
	for _, v := range slots {
		if got := barrier.SlotOf(v.ID); got != v.Slot {
			t.Errorf("%q is in slot %d, want %d", v.ID, got, v.Slot)
		}
	}
}

func TestTheGoSDKPassesTheVectors(t *testing.T) {
	routes, compiler := load[schema](t, schemaFile).Routes, jsonschema.NewCompiler()
	validate := func(t *testing.T, ref string, value any) {
		t.Helper()
		if ref != "" {
			must(t, compiler.MustCompile(schemaFile+ref).Validate(value))
		}
	}
	for _, c := range load[vectors](t, vectorsFile).Cases {
		for _, placement := range c.Placements {
			t.Run(placement+"/"+c.Name, func(t *testing.T) {
				east := openDatabase(t)
				west := east
				if placement != "shared" {
					west = openDatabase(t)
				}
				endpoints := map[string]endpoint{"east": serve(t, east, placement, c.Capability == "settle"), "west": serve(t, west, placement, false)}
				var answers []any
				for i, s := range c.Steps {
					if s.BodyFromStep != nil {
						s.Body = answers[*s.BodyFromStep]
					}
					status, answer := send(t, endpoints[s.At].url, s)
					answers = append(answers, answer)
					items, _ := answer.([]any)
					if status != s.Status || s.Response != nil && !matches(s.Response, answer) ||
						s.Includes != nil && !slices.ContainsFunc(items, func(item any) bool { return matches(s.Includes, item) }) {
						t.Fatalf("step %d, %s: got %d %.500v", i, s.route(), status, answer)
					}
					var funds struct{ Available, Held int64 }
					must(t, endpoints[s.At].db.QueryRow(`SELECT available, held FROM account`).Scan(&funds.Available, &funds.Held))
					if s.Funds != nil && funds != *s.Funds {
						t.Fatalf("step %d, %s: funds are %+v, want %+v", i, s.route(), funds, *s.Funds)
					}
					route, known := routes[s.route()]
					if !known {
						t.Fatalf("the schema lacks %s", s.route())
					}
					if status != http.StatusOK {
						validate(t, "#/$defs/result", answer)
						continue
					}
					validate(t, route.Query, s.Query)
					validate(t, route.Headers, s.Headers)
					validate(t, route.Request, s.Body)
					validate(t, route.Response, answer)
				}
			})
		}
	}
}

func TestEveryRouteIsDocumentedAndRequiredOnesHaveVectors(t *testing.T) {
	covered := map[string]bool{}
	for _, c := range load[vectors](t, vectorsFile).Cases {
		for _, placement := range c.Placements {
			for _, s := range c.Steps {
				covered[placement+s.route()] = true
			}
		}
	}
	page, err := os.ReadFile("../../../docs/reference/participant-protocol.md")
	must(t, err)
	routes := load[schema](t, schemaFile).Routes
	if len(routes) == 0 {
		t.Fatal("no routes")
	}
	for name, route := range routes {
		if !bytes.Contains(page, []byte("`"+name)) {
			t.Errorf("the reference page lacks %s", name)
		}
		for _, placement := range route.RequiredFor {
			if !covered[placement+name] {
				t.Errorf("%s has no %s vector", name, placement)
			}
		}
	}
}
