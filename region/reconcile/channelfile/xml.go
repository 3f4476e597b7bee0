package channelfile

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strings"

	"golang.org/x/text/encoding/htmlindex"
)

// These limits bound the memory of encoding/xml, which has none of its own.
const (
	maxXMLDepth      = 64
	maxXMLAttributes = 256
	maxXMLToken      = 1 << 20
)

// boundedXML streams an XML document within fixed limits.
type boundedXML struct {
	*xml.Decoder
	tokens *xmlTokens
}

type xmlTokens struct {
	source *xml.Decoder
	input  limited // counts the bytes of the current token
	depth  int
	// While an element is decoded into memory, it starts at the offset start and may have limit bytes.
	start, limit int64
}

// newBoundedXML reads a document. If it is already transcoded to UTF-8, its declared encoding is ignored.
func newBoundedXML(r io.Reader, transcoded bool) *boundedXML {
	t := &xmlTokens{input: limited{r: r, check: func(n int64) error {
		if n > maxXMLToken {
			return fmt.Errorf("an XML tag or text exceeds the limit of %d bytes", maxXMLToken)
		}
		return nil
	}}}
	t.source = xml.NewDecoder(&t.input)
	t.source.CharsetReader = func(label string, input io.Reader) (io.Reader, error) {
		if transcoded {
			return input, nil
		}
		transcoded = true // a repeated declaration must not add another decoder
		charset, err := htmlindex.Get(label)
		if err != nil {
			return nil, err
		}
		return charset.NewDecoder().Reader(input), nil
	}
	return &boundedXML{xml.NewTokenDecoder(t), t}
}

func (t *xmlTokens) Token() (xml.Token, error) {
	t.input.n = 0
	token, err := t.source.Token()
	switch element := token.(type) {
	case xml.StartElement:
		t.depth++
		if t.depth > maxXMLDepth {
			return nil, fmt.Errorf("XML elements are nested deeper than the limit of %d", maxXMLDepth)
		}
		if len(element.Attr) > maxXMLAttributes {
			return nil, fmt.Errorf("an XML element exceeds the limit of %d attributes", maxXMLAttributes)
		}
	case xml.EndElement:
		t.depth--
	}
	if t.limit > 0 && t.source.InputOffset()-t.start > t.limit {
		return nil, fmt.Errorf("an XML element exceeds the limit of %d bytes", t.limit)
	}
	return token, err
}

// decode reads the rest of an element, which may have at most limit bytes.
func (x *boundedXML) decode(into any, start xml.StartElement, limit int64) error {
	x.tokens.start = x.tokens.source.InputOffset()
	x.tokens.limit = limit
	err := x.DecodeElement(into, &start)
	x.tokens.limit = 0
	return err
}

// walk visits the elements inside the current one, or in the whole document.
// It descends into each element that visit does not consume.
func (x *boundedXML) walk(visit func(xml.StartElement) error) error {
	for depth := x.tokens.depth; x.tokens.depth >= depth; {
		token, err := x.Token()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if start, ok := token.(xml.StartElement); ok {
			err = visit(start)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func attribute(start xml.StartElement, name string) string {
	for _, a := range start.Attr {
		if a.Name.Local == name {
			return a.Value
		}
	}
	return ""
}

func isTrue(value string) bool {
	value = strings.ToLower(strings.TrimSpace(value))
	return value == "true" || value == "1" || value == "yes"
}
