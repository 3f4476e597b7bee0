package iso8583

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	moov "github.com/moov-io/iso8583"
)

// Request types, processing codes and the layout of Message.Booked.
const (
	Authorization  = "0100"
	Financial      = "0200" // a capture or a refund
	Void           = "0400"
	ReversalAdvice = "0420"
	Network        = "0800"

	ProcessPurchase = "000000"
	ProcessRefund   = "200000"

	BookedLayout = "20060102150405"
)

// Message has the ISO 8583:1987 fields that the adapter uses. Empty fields are not sent.
type Message struct {
	Type        string `iso8583:"0"`
	CardToken   string `iso8583:"2"`
	Processing  string `iso8583:"3"`
	Amount      string `iso8583:"4"`
	Transmitted string `iso8583:"7"`
	Trace       string `iso8583:"11"`
	Reference   string `iso8583:"37"`
	Approval    string `iso8583:"38"`
	Code        string `iso8583:"39"`
	Terminal    string `iso8583:"41"`
	Merchant    string `iso8583:"42"`
	OrderID     string `iso8583:"48"`
	Currency    string `iso8583:"49"`
	RefundID    string `iso8583:"62"`
	Booked      string `iso8583:"63"` // in UTC
	NetworkCode string `iso8583:"70"`
	Original    string `iso8583:"90"`
}

// Frame returns the packed message after its two-byte, big-endian length.
func (m Message) Frame() ([]byte, error) {
	packer := moov.NewMessage(spec)
	if err := packer.Marshal(&m); err != nil {
		return nil, fmt.Errorf("encoding the %s message: %w", m.Type, err)
	}
	packed, err := packer.Pack()
	if err != nil {
		return nil, fmt.Errorf("packing the %s message: %w", m.Type, err)
	}
	return append(binary.BigEndian.AppendUint16(nil, uint16(len(packed))), packed...), nil
}

// errUnreadable marks a frame that was read completely, so the connection can continue.
var errUnreadable = errors.New("unreadable message")

// ReadMessage reads one frame.
func ReadMessage(r io.Reader) (Message, error) {
	var m Message
	var length uint16
	if err := binary.Read(r, binary.BigEndian, &length); err != nil {
		return m, err
	}
	packed := make([]byte, length)
	if _, err := io.ReadFull(r, packed); err != nil {
		return m, err
	}
	unpacker := moov.NewMessage(spec)
	err := unpacker.Unpack(packed)
	if err == nil {
		err = unpacker.Unmarshal(&m)
	}
	if err != nil {
		return Message{}, fmt.Errorf("%w of %d bytes: %w", errUnreadable, length, err)
	}
	return m, nil
}

// Reply returns the response to request m with the given code.
func (m Message) Reply(code string) Message {
	kind := []byte(m.Type)
	kind[2]++
	m.Type, m.Code, m.CardToken = string(kind), code, ""
	return m
}

// key identifies the operation that response m answers. Trace numbers can collide, so it includes the full ids.
func (m Message) key() Message {
	return Message{Type: m.Type, Processing: m.Processing, Trace: m.Trace, Merchant: m.Merchant, OrderID: m.OrderID, RefundID: m.RefundID}
}
