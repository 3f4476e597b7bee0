package invoke

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/zstd"

	"github.com/lockstep-tx/lockstep/participants/branch/batchpb"
)

// answerBytesMax bounds the part of an answer that is kept in memory.
const answerBytesMax = 16 << 20

// DTM's result words decide wherever they appear in the body of a 200.
var wordOngoing, wordFailure = []byte("ONGOING"), []byte("FAILURE")

// answer is a participant's HTTP response.
type answer struct {
	status int
	header http.Header
	// body is cut at answerBytesMax, and followed by any result words from the rest.
	body []byte
}

func (a answer) code() string { return "HTTP status " + strconv.Itoa(a.status) }

// fromLockstep reports whether the answer shows that its sender implements Lockstep's fencing.
func (a answer) fromLockstep() bool {
	var body struct {
		Result string `json:"dtm_result"`
		Error  struct{ Code float64 }
	}
	return a.header.Get(batchpb.OfferHeader) != "" ||
		json.Unmarshal(a.body, &body) == nil && (body.Result == "STALE" || body.Result == "MOVED" || body.Error.Code == rpcStale)
}

func readAnswer(response *http.Response) (a answer, err error) {
	defer func() { err = errors.Join(err, response.Body.Close()) }()
	a.status, a.header = response.StatusCode, response.Header
	if a.status == http.StatusSwitchingProtocols { // Its body is the raw connection, which the deadline does not close.
		return a, nil
	}
	body, err := decoded(response)
	if err != nil {
		return a, err
	}
	if a.status != http.StatusOK {
		a.body, err = io.ReadAll(io.LimitReader(body, bodyMax))
		return a, err
	}
	if a.body, err = io.ReadAll(io.LimitReader(body, answerBytesMax)); err != nil || len(a.body) < answerBytesMax {
		return a, err
	}
	rest := wordFinder{window: bytes.Clone(a.body[len(a.body)-len(wordFailure):])}
	_, err = io.Copy(&rest, body)
	a.body = append(a.body, rest.found...)
	return a, err
}

// decoded undoes a compression that net/http did not ask for. It would hide the result words.
func decoded(response *http.Response) (io.Reader, error) {
	encoding := strings.ToLower(response.Header.Get("Content-Encoding"))
	if encoding == "" {
		return response.Body, nil
	}
	body := bufio.NewReader(response.Body)
	if _, err := body.Peek(1); errors.Is(err, io.EOF) {
		return body, nil
	} else if err != nil {
		return nil, err
	}
	switch encoding {
	case "gzip", "x-gzip":
		return gzip.NewReader(body)
	case "deflate":
		return zlib.NewReader(body)
	case "br":
		return brotli.NewReader(body), nil
	case "zstd":
		return zstd.NewReader(body, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(answerBytesMax))
	}
	return body, nil // Some servers put a character set here.
}

// wordFinder collects the result words in a stream.
type wordFinder struct{ window, found []byte }

func (f *wordFinder) Write(p []byte) (int, error) {
	f.window = append(f.window, p...)
	for _, word := range [][]byte{wordOngoing, wordFailure} {
		if bytes.Contains(f.window, word) && !bytes.Contains(f.found, word) {
			f.found = append(f.found, word...)
		}
	}
	f.window = append(f.window[:0], f.window[len(f.window)-len(wordFailure):]...)
	return len(p), nil
}
