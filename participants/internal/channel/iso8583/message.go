package iso8583

import (
	"encoding/binary"
	"fmt"
	"io"

	moov "github.com/moov-io/iso8583"
	"github.com/moov-io/iso8583/encoding"
	"github.com/moov-io/iso8583/field"
	"github.com/moov-io/iso8583/prefix"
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

var spec = &moov.MessageSpec{
	Name: "Lockstep ISO 8583:1987 ASCII",
	Fields: map[int]field.Field{
		0:  text("Message type", 4, prefix.ASCII.Fixed),
		1:  field.NewBitmap(&field.Spec{Description: "Bitmap", Length: 8, Enc: encoding.BytesToASCIIHex, Pref: prefix.Hex.Fixed}),
		2:  text("Card token", 19, prefix.ASCII.LL),
		3:  text("Processing code", 6, prefix.ASCII.Fixed),
		4:  text("Amount", 12, prefix.ASCII.Fixed),
		7:  text("Transmission time", 10, prefix.ASCII.Fixed),
		11: text("Trace number", 6, prefix.ASCII.Fixed),
		37: text("Retrieval reference", 12, prefix.ASCII.Fixed),
		38: text("Approval code", 6, prefix.ASCII.Fixed),
		39: text("Response code", 2, prefix.ASCII.Fixed),
		41: text("Terminal id", 8, prefix.ASCII.Fixed),
		42: text("Merchant id", 15, prefix.ASCII.Fixed),
		48: text("Order id", 999, prefix.ASCII.LLL),
		49: text("Currency", 3, prefix.ASCII.Fixed),
		62: text("Refund id", 999, prefix.ASCII.LLL),
		63: text("Booking time", 999, prefix.ASCII.LLL),
		70: text("Network management code", 3, prefix.ASCII.Fixed),
		90: text("Original data elements", 42, prefix.ASCII.Fixed),
	},
}

func text(description string, length int, p prefix.Prefixer) field.Field {
	return field.NewString(&field.Spec{Description: description, Length: length, Enc: encoding.ASCII, Pref: p})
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
	if err := unpacker.Unpack(packed); err != nil {
		return m, fmt.Errorf("unpacking a message: %w", err)
	}
	err := unpacker.Unmarshal(&m)
	return m, err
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
