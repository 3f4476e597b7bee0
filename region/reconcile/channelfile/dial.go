package channelfile

import (
	"context"
	"errors"
	"net"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"
)

// sshDialKnown is sshDial for a host that has keys of several kinds, of which known_hosts may have one: where it shows another, it is asked
// for those that are known. They are checked as the first was.
func sshDialKnown(ctx context.Context, addr string, c *ssh.ClientConfig) (*ssh.Client, error) {
	client, err := sshDial(ctx, addr, c)
	var other *knownhosts.KeyError
	if !errors.As(err, &other) || len(other.Want) == 0 {
		return client, err
	}
	again := *c
	for _, known := range other.Want {
		if known.Key.Type() == ssh.KeyAlgoRSA {
			again.HostKeyAlgorithms = append(again.HostKeyAlgorithms, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256)
		}
		again.HostKeyAlgorithms = append(again.HostKeyAlgorithms, known.Key.Type())
	}
	return sshDial(ctx, addr, &again)
}

// sshDial is ssh.Dial that ends with ctx: every read and write of the connection fails then.
func sshDial(ctx context.Context, addr string, c *ssh.ClientConfig) (*ssh.Client, error) {
	d := net.Dialer{Timeout: c.Timeout}
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	sc, chans, reqs, err := ssh.NewClientConn(conn, addr, c)
	if err != nil {
		conn.Close()
		return nil, err
	}
	return ssh.NewClient(sc, chans, reqs), nil
}
