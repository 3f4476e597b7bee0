package topology

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"
)

// KafkaLogin returns the region's SASL mechanism, or nil. It reads the password file with read, now and for each connection.
func (r Region) KafkaLogin(read func(path string) (string, error)) (sasl.Mechanism, error) {
	if r.KafkaSASL == "" {
		return nil, nil
	}
	login := kafkaLogin{strings.ToUpper(r.KafkaSASL), r.KafkaUser, r.KafkaPasswordFile, read}
	_, err := login.load()
	return login, err
}

// kafkaLogin is a SASL mechanism whose password is in a file.
type kafkaLogin struct {
	mechanism, user, passwordFile string
	read                          func(path string) (string, error)
}

// Name implements sasl.Mechanism.
func (l kafkaLogin) Name() string { return l.mechanism }

// Start implements sasl.Mechanism.
func (l kafkaLogin) Start(ctx context.Context) (sasl.StateMachine, []byte, error) {
	mechanism, err := l.load()
	if err != nil {
		return nil, nil, err
	}
	return mechanism.Start(ctx)
}

func (l kafkaLogin) load() (sasl.Mechanism, error) {
	password, err := l.read(l.passwordFile)
	if err != nil {
		return nil, fmt.Errorf("kafka-password-file: %w", err)
	}
	algorithm := scram.SHA512
	switch l.mechanism {
	case "PLAIN":
		return plain.Mechanism{Username: l.user, Password: password}, nil
	case "SCRAM-SHA-256":
		algorithm = scram.SHA256
	}
	mechanism, err := scram.Mechanism(algorithm, l.user, password)
	if err != nil { // The library's error quotes the password.
		return nil, errors.New("kafka-user or the password contains characters that SCRAM does not allow")
	}
	return mechanism, nil
}
