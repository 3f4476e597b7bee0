package wechat

import (
	"context"
	"crypto/sha1"
	"encoding/hex"
	"fmt"
	"net/http"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
)

// Statement downloads the trade bill. The download is unsigned, so it is checked against the hash in the signed response.
func (a *Adapter) Statement(ctx context.Context, day string) (channel.File, error) {
	compact, err := wire.CompactDay(day)
	if err != nil {
		return channel.File{}, err
	}
	var bill struct {
		HashType string `json:"hash_type"`
		Hash     string `json:"hash_value"`
		URL      string `json:"download_url"`
	}
	if err := a.call(ctx, http.MethodGet, "/v3/bill/tradebill?bill_date="+day+"&bill_type=ALL", nil, &bill); err != nil {
		if _, ok := rejectedWith(err, "NO_STATEMENT_EXIST"); ok {
			err = fmt.Errorf("%w: %w", channel.ErrEmptyDay, err)
		} else if _, ok := rejectedWith(err, "STATEMENT_CREATING"); ok {
			err = fmt.Errorf("%w: %w", channel.ErrStatementNotReady, err)
		}
		return channel.File{}, err
	}
	if bill.HashType != "SHA1" {
		return channel.File{}, fmt.Errorf("the trade bill has the unsupported hash type %.40q", bill.HashType)
	}
	data, err := a.download(ctx, bill.URL)
	if err != nil {
		return channel.File{}, wire.FollowUp("downloading the trade bill", err)
	}
	if sum := sha1.Sum(data); !strings.EqualFold(hex.EncodeToString(sum[:]), bill.Hash) {
		return channel.File{}, fmt.Errorf("the trade bill is damaged: its hash is %x, not %.64q; download it again", sum, bill.Hash)
	}
	return channel.File{Name: "wechat_" + compact + ".csv", Data: data}, nil
}

func (a *Adapter) download(ctx context.Context, address string) ([]byte, error) {
	u, err := wire.ParseURL(address)
	if err != nil {
		return nil, err
	}
	header, err := a.sign(http.MethodGet, u.RequestURI(), "")
	if err != nil {
		return nil, err
	}
	return a.client.Download(ctx, address, header)
}
