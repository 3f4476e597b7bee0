package balance

import (
	"bytes"
	"cmp"
	"hash/maphash"
	"io"
	"net/http"
	"time"
)

// A generation of ages ends after generationFor, or when it has generationSize requests. A request is forgotten if a whole
// generation passes without its retry.
const (
	generationFor  = time.Minute
	generationSize = 1 << 16
)

// requestID is the same for a request and its retries. A collision changes only the order of admission.
type requestID uint64

var requestSeed = maphash.MakeSeed()

// identify leaves the body for the handler to read, with any error.
func identify(r *http.Request) requestID {
	head, err := io.ReadAll(io.LimitReader(r.Body, maxBodyBytes))
	rest := io.Reader(r.Body)
	if err != nil {
		rest = failedReader{err}
	}
	r.Body = io.NopCloser(io.MultiReader(bytes.NewReader(head), rest)) // The server closes the original.
	return requestID(maphash.Comparable(requestSeed, [...]string{r.URL.Path, r.Header.Get("Idempotency-Key"), string(head)}))
}

type failedReader struct{ err error }

func (r failedReader) Read([]byte) (int, error) { return 0, r.err }

// requestAges remembers when refused requests first arrived. Its zero value is empty. It is not safe for concurrent use.
type requestAges struct {
	newer, older map[requestID]time.Time
	newerSince   time.Time
}

func (a *requestAges) firstSeen(id requestID, now time.Time) time.Time {
	if now.Sub(a.newerSince) >= generationFor || len(a.newer) >= generationSize {
		a.older = a.newer
		a.newer = map[requestID]time.Time{}
		a.newerSince = now
	}
	a.newer[id] = cmp.Or(a.newer[id], a.older[id], now)
	return a.newer[id]
}

func (a *requestAges) forget(id requestID) {
	delete(a.newer, id)
	delete(a.older, id)
}
