package replicated

import "testing"

func TestCachedValuesShareNoMemory(t *testing.T) {
	type inner struct{ N *int }
	type state struct {
		inner
		A, B []inner
		M    map[string][1]*int
	}
	one := 1
	shared := []inner{{&one}}
	cache := values{}
	text, err := give(cache, &state{inner{&one}, shared, shared, map[string][1]*int{"k": {&one}}})
	if err != nil || len(cache) != 1 {
		t.Fatalf("%d values are cached: %v", len(cache), err)
	}
	for range 2 {
		s, err := take[state](cache, text)
		if err != nil {
			t.Fatal(err)
		}
		*s.N += 1
		*s.A[0].N += 2
		*s.M["k"][0] += 3
		if got, err := encode(s); got != `{"N":2,"A":[{"N":3}],"B":[{"N":1}],"M":{"k":[4]}}` {
			t.Errorf("got %s, %v", got, err)
		}
	}
}
