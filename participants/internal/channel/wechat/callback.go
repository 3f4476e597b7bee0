package wechat

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
)

type resource struct {
	Algorithm      string `json:"algorithm"`
	Ciphertext     []byte `json:"ciphertext"`
	AssociatedData string `json:"associated_data"`
	Nonce          string `json:"nonce"`
}

// Callback verifies and decrypts a payment notification.
func (a *Adapter) Callback(header http.Header, body []byte) (channel.Notice, error) {
	if len(body) > wire.MessageMax {
		return channel.Notice{}, fmt.Errorf("the callback exceeds %d bytes", wire.MessageMax)
	}
	if err := a.verify(header, body); err != nil {
		return channel.Notice{}, fmt.Errorf("unverified WeChat Pay callback: %w", err)
	}
	var envelope struct {
		Event    string   `json:"event_type"`
		Resource resource `json:"resource"`
	}
	if err := json.Unmarshal(body, &envelope); err != nil {
		return channel.Notice{}, fmt.Errorf("decoding the callback: %w", err)
	}
	if envelope.Event != "TRANSACTION.SUCCESS" {
		return channel.Notice{}, fmt.Errorf("the callback has the unsupported event type %.40q", envelope.Event)
	}
	plain, err := envelope.Resource.decrypt(a.config.APIKey)
	if err != nil {
		return channel.Notice{}, fmt.Errorf("decrypting the callback with the key in api_key_file: %w", err)
	}
	var t transaction
	if err := json.Unmarshal(plain, &t); err != nil {
		return channel.Notice{}, fmt.Errorf("decoding the callback's resource: %w", err)
	}
	result, err := a.result(t)
	if err != nil {
		return channel.Notice{}, err
	}
	return channel.Notice{OrderID: t.OrderID, Result: result}, nil
}

func (r resource) decrypt(key []byte) ([]byte, error) {
	if r.Algorithm != "AEAD_AES_256_GCM" {
		return nil, fmt.Errorf("unsupported algorithm %.40q", r.Algorithm)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	gcm, err := cipher.NewGCMWithNonceSize(block, len(r.Nonce))
	if err != nil {
		return nil, err
	}
	return gcm.Open(nil, []byte(r.Nonce), r.Ciphertext, []byte(r.AssociatedData))
}

// Acknowledge answers 204, or 500 to request another delivery.
func (a *Adapter) Acknowledge(w http.ResponseWriter, handled bool) {
	if handled {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusInternalServerError)
	_, _ = w.Write([]byte(`{"code":"FAIL","message":"not handled"}`)) // a failed write also causes another delivery
}
