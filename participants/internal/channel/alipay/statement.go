package alipay

import (
	"archive/zip"
	"bytes"
	"context"
	"fmt"
	"net/url"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
)

// Statement downloads the zip archive of the day's trade bill.
func (a *Adapter) Statement(ctx context.Context, day string) (channel.File, error) {
	compact, err := wire.CompactDay(day)
	if err != nil {
		return channel.File{}, err
	}
	out, err := a.call(ctx, "alipay.data.dataservice.bill.downloadurl.query", map[string]any{"bill_type": "trade", "bill_date": day})
	if _, ok := rejectedWith(err, "NO_BILL_DATA"); ok {
		err = fmt.Errorf("%w: %w", channel.ErrEmptyDay, err)
	} else if _, ok := rejectedWith(err, "BILL_NOT_EXIST", "isp.bill_not_exist"); ok { // these do not prove an empty day
		err = fmt.Errorf("%w: %w", channel.ErrStatementNotReady, err)
	}
	if err != nil {
		return channel.File{}, err
	}
	u, err := url.Parse(out.BillURL)
	if err != nil {
		return channel.File{}, fmt.Errorf("bill_download_url: %w", err)
	}
	if u.Scheme == "http" && !wire.IsLoopback(u) {
		u.Scheme = "https" // the bill has no signature or hash, so only TLS protects it
	}
	data, err := a.client.Download(ctx, u.String(), nil)
	if err != nil {
		return channel.File{}, wire.FollowUp("downloading the trade bill", err)
	}
	if _, err := zip.NewReader(bytes.NewReader(data), int64(len(data))); err != nil {
		return channel.File{}, fmt.Errorf("the trade bill is damaged; download it again: %w", err)
	}
	return channel.File{Name: a.config.SellerID + "0156_" + compact + ".csv.zip", Data: data}, nil
}
