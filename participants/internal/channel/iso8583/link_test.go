package iso8583

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"strings"
	"testing"
)

// The response is written out, so that it does not depend on this package's field lengths.
func TestUnusedFieldsAndUnreadableFramesDoNotFailARequest(t *testing.T) {
	response := "0110" + "A038001102210400" + "0000000004000001" +
		"000000" + "000042" + "101500" + "0314" + // fields 3, 11, 12 and 13
		"D00000150" + "06123456" + "00" + // 28, 32 and 39
		"Caf\xe9" + strings.Repeat(" ", 36) + "002o1" + "004abcd" + // 43, 48 and 54
		"03789" + "0123456789ABCDEF" // 102 and 128
	ours, host := net.Pipe()
	l := &link{dial: func(context.Context) (net.Conn, error) { return ours, nil }, turn: make(chan struct{}, 1)}
	defer l.close()
	served := make(chan error, 1)
	go func() {
		_, err := ReadMessage(host)
		for _, frame := range []string{"", "0110 not a message", response[:50], response} {
			_, writeErr := host.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(frame))), frame...))
			err = errors.Join(err, writeErr)
		}
		served <- err
	}()
	reply, err := l.exchange(t.Context(), Message{Type: Authorization, Processing: ProcessPurchase, Trace: "000042", OrderID: "o1"})
	if hostErr := <-served; hostErr != nil || err != nil || reply.Code != "00" {
		t.Fatalf("got %+v, %v; the host: %v", reply, err, hostErr)
	}
}
