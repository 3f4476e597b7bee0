package simulator

import (
	"archive/zip"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"golang.org/x/text/encoding/simplifiedchinese"

	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
)

// cardStatement returns a CSV file with control totals. The UnionPay layout has no currency, refund id or totals.
func (a *account) cardStatement(r *http.Request, _ []byte) wire.Response {
	day, err := time.ParseInLocation("20060102", r.PathValue("day"), wire.China)
	switch {
	case r.Header.Get("Authorization") != "Bearer "+a.secret:
		return plain(http.StatusUnauthorized, "wrong token")
	case err != nil:
		return plain(http.StatusNotFound, err.Error())
	case a.inject(RefusedWhileDown):
		return plain(http.StatusServiceUnavailable, "the acquirer is down")
	}
	a.mu.Lock()
	bookings := a.bookings(day)
	a.mu.Unlock()
	out := fmt.Appendf(nil, "H,%s\ntype,merchant_id,order_id,refund_id,reference,amount,currency,time\n", day.Format("20060102"))
	var sum int64
	for _, b := range bookings {
		kind := "SALE"
		if b.refundID != "" {
			kind, b.amount = "REFUND", -b.amount
		}
		sum += b.amount
		out = fmt.Appendf(out, "%s,%s,%s,%s,%s,%d,%s,%s\n", kind, a.merchantID, b.order.id, b.refundID, b.reference, b.amount, b.order.currency, b.time)
	}
	return wire.Response{Status: http.StatusOK, Body: fmt.Appendf(out, "T,%d,%d\n", len(bookings), sum)}
}

// wechatStatement returns a trade bill of type ALL, without fees.
func (a *account) wechatStatement(bookings []booking) []byte {
	var out bytes.Buffer
	row := func(cells ...string) { out.WriteString("`" + strings.Join(cells, ",`") + "\r\n") }
	out.WriteString("\ufeff交易时间,公众账号ID,商户号,特约商户号,设备号,微信订单号,商户订单号,用户标识,交易类型,交易状态,付款银行,货币种类,应结订单金额,代金券金额," +
		"微信退款单号,商户退款单号,退款金额,充值券退款金额,退款类型,退款状态,商品名称,商户数据包,手续费,费率,订单金额,申请退款金额,费率备注\r\n")
	var paid, refunded int64
	for _, b := range bookings {
		amount, name := wire.FormatYuan(b.amount), cell(b.order.description, "`")
		start := []string{b.time, b.order.appID, a.merchantID, "0", "", b.order.reference, b.order.id, cmp.Or(b.order.openID, "payer"), b.order.tradeType()}
		if b.refundID == "" {
			paid += b.amount
			row(append(start, "SUCCESS", "OTHERS", "CNY", amount, "0.00", "0", "0", "0.00", "0.00", "", "", name, "", "0.00000", "0.00%", amount, "0.00", "")...)
		} else {
			refunded += b.amount
			row(append(start, "REFUND", "OTHERS", "CNY", "0.00", "0.00", b.reference, b.refundID, amount, "0.00", "ORIGINAL", "SUCCESS", name, "", "0.00000", "0.00%", "0.00", amount, "")...)
		}
	}
	out.WriteString("总交易单数,应结订单总金额,退款总金额,充值券退款总金额,手续费总金额,订单总金额,申请退款总金额\r\n")
	row(fmt.Sprint(len(bookings)), wire.FormatYuan(paid), wire.FormatYuan(refunded), "0.00", "0.00000", wire.FormatYuan(paid), wire.FormatYuan(refunded))
	return out.Bytes()
}

// alipayStatement returns a zip archive with the detail file, without fees. Its name and text are in GB18030.
func (a *account) alipayStatement(day time.Time, bookings []booking) ([]byte, error) {
	const dateLayout = "2006年01月02日 15:04:05"
	text := fmt.Appendf(nil, "#支付宝业务明细查询\r\n#账号:[%s0156]\r\n#起始日期:[%s]   终止日期:[%s]\r\n", a.merchantID, day.Format(dateLayout), day.AddDate(0, 0, 1).Format(dateLayout))
	text = append(text, "#-----------------------------------------业务明细列表----------------------------------------\r\n"+
		"支付宝交易号,商户订单号,业务类型,商品名称,创建时间,完成时间,门店编号,门店名称,操作员,终端号,对方账户,订单金额（元）,商家实收（元）,支付宝红包（元）,集分宝（元）,"+
		"支付宝优惠（元）,商家优惠（元）,券核销金额（元）,券名称,商家红包消费金额（元）,卡消费金额（元）,退款批次号/请求号,服务费（元）,分润（元）,备注\r\n"...)
	counts, sums := map[string]int{}, map[string]int64{}
	for _, b := range bookings {
		kind := "交易"
		if b.refundID != "" {
			kind, b.amount = "退款", -b.amount
		}
		counts[kind]++
		sums[kind] += b.amount
		amount := wire.FormatYuan(b.amount)
		text = fmt.Appendf(text, "%s\t,%s\t,%s\t,%s,%s,%s,,,,,payer,%s,%s,0.00,0.00,0.00,0.00,0.00,,0.00,0.00,%s\t,0.00,0.00,\r\n",
			b.order.reference, b.order.id, kind, cell(b.order.description, `,"`), chinaTime(b.order.created), b.time, amount, amount, b.refundID)
	}
	text = fmt.Appendf(text, "#-----------------------------------------业务明细列表结束------------------------------------\r\n"+
		"#交易合计：%d笔，商家实收共%s元，商家优惠共0.00元\r\n#退款合计：%d笔，商家实收退款共%s元，商家优惠退款共0.00元\r\n#导出时间：[%s]\r\n",
		counts["交易"], wire.FormatYuan(sums["交易"]), counts["退款"], wire.FormatYuan(sums["退款"]), a.now().In(wire.China).Format(dateLayout))

	encoder := simplifiedchinese.GB18030.NewEncoder()
	name, nameErr := encoder.String(a.merchantID + "0156_" + day.Format("20060102") + "_业务明细.csv")
	text, err := encoder.Bytes(text)
	if err := errors.Join(nameErr, err); err != nil {
		return nil, err
	}
	var out bytes.Buffer
	archive := zip.NewWriter(&out)
	member, err := archive.CreateHeader(&zip.FileHeader{Name: name, NonUTF8: true, Method: zip.Deflate})
	if err != nil {
		return nil, err
	}
	_, err = member.Write(text)
	err = errors.Join(err, archive.Close())
	return out.Bytes(), err
}

// cell removes separators from a user's text, and keeps a spreadsheet from reading any part of it as a formula.
func cell(text, separators string) string {
	parts := strings.Split(strings.Map(func(r rune) rune {
		if r < ' ' || strings.ContainsRune(separators, r) {
			return ' '
		}
		return r
	}, text), ",")
	for i, part := range parts {
		if strings.IndexAny(strings.TrimLeft(part, ` "`), "=+-@") == 0 {
			parts[i] = "'" + part
		}
	}
	return strings.Join(parts, ",")
}
