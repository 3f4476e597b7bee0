package iso8583

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
)

// silenceMax is how many requests may time out, with nothing received in between, before a connection is replaced.
const silenceMax = 3

// link multiplexes requests over one connection and reconnects on demand.
//
// It does not use moov-io/iso8583-connection, whose Send takes no context and allows only one caller per request id.
type link struct {
	dial func(context.Context) (net.Conn, error)
	// turn is held while connecting or writing. It guards current and closed.
	turn    chan struct{}
	current *session
	closed  bool
}

// session is one connection and the callers that wait for its responses.
type session struct {
	conn net.Conn
	done chan struct{} // closed when the reader has stopped

	mu       sync.Mutex
	waiting  map[chan Message]Message // the key that each caller expects
	timeouts int
	err      error
}

// exchange sends a request and waits for its response. Repeats of an operation are equivalent, so a response to any of them is accepted.
func (l *link) exchange(ctx context.Context, request Message) (Message, error) {
	ctx, cancel := context.WithTimeout(ctx, wire.CallTimeout)
	defer cancel()
	reply := make(chan Message, 1)
	s, err := l.send(ctx, request, reply)
	if err != nil {
		return Message{}, err
	}
	select {
	case m := <-reply:
		return m, nil
	case <-s.done:
		if len(reply) > 0 {
			return <-reply, nil
		}
		return Message{}, fmt.Errorf("the connection ended before the response to %s: %w", request.Type, s.failure())
	case <-ctx.Done():
		s.abandon(reply, errors.Is(ctx.Err(), context.DeadlineExceeded))
		return Message{}, fmt.Errorf("no response to %s: %w", request.Type, ctx.Err())
	}
}

func (l *link) send(ctx context.Context, request Message, reply chan Message) (*session, error) {
	frame, err := request.Frame()
	if err != nil {
		return nil, wire.NotSent(err)
	}
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-ctx.Done():
		return nil, wire.NotSent(ctx.Err())
	}
	s, err := l.connect(ctx)
	if err != nil {
		return nil, wire.NotSent(err)
	}
	s.mu.Lock()
	s.waiting[reply] = request.Reply("").key()
	s.mu.Unlock()
	deadline, _ := ctx.Deadline()
	if err = s.conn.SetWriteDeadline(deadline); err == nil {
		_, err = s.conn.Write(frame)
	}
	if err = errors.Join(err, s.conn.SetWriteDeadline(time.Time{})); err != nil {
		s.fail(err) // part of a frame may have been written
		return nil, fmt.Errorf("sending %s: %w", request.Type, err)
	}
	return s, nil
}

func (l *link) open(ctx context.Context) error {
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-ctx.Done():
		return fmt.Errorf("wait for the connection: %w", ctx.Err())
	}
	_, err := l.connect(ctx)
	return err
}

func (l *link) connect(ctx context.Context) (*session, error) {
	if l.closed {
		return nil, errors.New("the channel is closed")
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if l.current == nil || l.current.failure() != nil {
		conn, err := l.dial(ctx)
		if err != nil {
			return nil, err
		}
		l.current = &session{conn: conn, done: make(chan struct{}), waiting: map[chan Message]Message{}}
		go l.current.read()
	}
	return l.current, nil
}

func (l *link) close() {
	l.turn <- struct{}{}
	defer func() { <-l.turn }()
	l.closed = true
	if l.current != nil {
		l.current.fail(errors.New("the channel was closed"))
		<-l.current.done
	}
}

func (s *session) read() {
	defer close(s.done)
	r := bufio.NewReader(s.conn)
	for {
		m, err := ReadMessage(r)
		if errors.Is(err, errUnreadable) { // Its request times out. The others on this connection are unaffected.
			slog.Warn("discarded a message from the acquirer", "address", s.conn.RemoteAddr().String(), "err", err)
			continue
		}
		if err == nil && m.Type == Network {
			err = s.echo(m)
		}
		if err != nil {
			s.fail(err)
			return
		}
		s.deliver(m)
	}
}

// echo answers the host's network management request. A net.Conn does not interleave concurrent writes.
func (s *session) echo(m Message) error {
	frame, err := m.Reply("00").Frame()
	if err == nil {
		_, err = s.conn.Write(frame)
	}
	return err
}

// deliver passes m to every caller that expects it. A duplicate or late response has no such caller.
func (s *session) deliver(m Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timeouts = 0
	key := m.key()
	for reply, expected := range s.waiting {
		if expected == key {
			reply <- m
			delete(s.waiting, reply)
		}
	}
}

func (s *session) abandon(reply chan Message, timedOut bool) {
	s.mu.Lock()
	delete(s.waiting, reply)
	if timedOut {
		s.timeouts++
	}
	silent := s.timeouts >= silenceMax
	s.mu.Unlock()
	if silent {
		s.fail(fmt.Errorf("the host was silent for %d requests", silenceMax))
	}
}

// fail closes the connection and keeps the first cause.
func (s *session) fail(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil {
		s.err = errors.Join(cause, s.conn.Close())
	}
}

func (s *session) failure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}
