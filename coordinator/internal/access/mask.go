package access

import (
	"regexp"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
)

const mask = "xxxxx"

var (
	userInfo  = regexp.MustCompile(`//[^/?]*@`)
	pathToken = regexp.MustCompile(`/t/[^/]+/`)
	query     = regexp.MustCompile(`(?s)\?.*`)
)

// masked returns a copy without the values that clients and participants supplied. Reasons and error texts are among them,
// because they quote URLs and response bodies.
func masked(r engine.Reply) engine.Reply {
	s := &r.State
	s.QueryURL, s.Custom, s.Result, s.Reason = maskURL(s.QueryURL), Hide(s.Custom), Hide(s.Result), Hide(s.Reason)
	s.Query.LastError = Hide(s.Query.LastError)
	if headers := s.Opt.Headers; headers != nil {
		s.Opt.Headers = map[string]string{}
		for name := range headers {
			s.Opt.Headers[name] = mask
		}
	}
	s.Branches, s.Steps, r.Timeline.Attempts = slices.Clone(s.Branches), slices.Clone(s.Steps), slices.Clone(r.Timeline.Attempts)
	for i := range s.Branches {
		b := &s.Branches[i]
		b.Try, b.Confirm, b.Cancel = maskURL(b.Try), maskURL(b.Confirm), maskURL(b.Cancel)
		b.Replaced = maskURL(b.Replaced)
		b.Payload, b.Result = Hide(b.Payload), Hide(b.Result)
		b.One.LastError, b.Two.LastError = Hide(b.One.LastError), Hide(b.Two.LastError)
	}
	for i := range s.Steps {
		s.Steps[i].Data = Hide(s.Steps[i].Data)
	}
	for i := range r.Timeline.Attempts {
		r.Timeline.Attempts[i].Text = Hide(r.Timeline.Attempts[i].Text)
	}
	return r
}

// Hide replaces a value that is not empty.
func Hide[T string | []byte](value T) T {
	if len(value) == 0 {
		return value
	}
	return T(mask)
}

func maskURL(url string) string {
	url = query.ReplaceAllString(url, "?"+mask)
	url = pathToken.ReplaceAllString(url, "/t/"+mask+"/")
	return userInfo.ReplaceAllString(url, "//"+mask+"@")
}

var anyURL = regexp.MustCompile(`[a-z][a-z0-9+.-]*://[^\s"]+`)

// MaskURLs hides the credentials and queries of the URLs in a text.
func MaskURLs(text string) string { return anyURL.ReplaceAllStringFunc(text, maskURL) }
