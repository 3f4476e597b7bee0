package proc

import (
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
)

func TestAConnectionIsTracedToItsProcess(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	inode, err := socketInode(conn.LocalAddr().(*net.TCPAddr), conn.RemoteAddr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	if found, err := hasSocket(os.Getpid(), inode); !found {
		t.Errorf("this process lacks socket %d: %v", inode, err)
	}
	if err := conn.Close(); err != nil {
		t.Fatal(err)
	}
	if found, err := hasSocket(os.Getpid(), inode); found || err != nil {
		t.Errorf("socket %d is not the client's: %v", inode, err)
	}
}
