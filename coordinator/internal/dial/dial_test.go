package dial

import (
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestALateConnectionIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		late, server := net.Pipe()
		quick, _ := net.Pipe()
		got, err := race(2, func(i int) (net.Conn, error) {
			if i == 0 {
				time.Sleep(time.Minute)
				return late, nil
			}
			return quick, nil
		})
		if got != quick || err != nil {
			t.Fatalf("got %v, %v; want the second connection", got, err)
		}
		if err := server.SetDeadline(time.Now().Add(time.Hour)); err != nil {
			t.Fatal(err)
		}
		if _, err := server.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("the late connection is still open: %v", err)
		}
	})
}

func TestAHealthyFirstAddressIsTheOnlyOneDialled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn, _ := net.Pipe()
		if _, err := race(3, func(i int) (net.Conn, error) {
			if i > 0 {
				t.Errorf("address %d was dialled", i)
				return nil, io.EOF
			}
			time.Sleep(time.Millisecond)
			return conn, nil
		}); err != nil {
			t.Error(err)
		}
	})
}
