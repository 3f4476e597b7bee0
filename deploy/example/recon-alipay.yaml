# Alipay's trade bill: the day's zip archive, or the detail file (业务明细) in it. See docs/reference/mapping-files.md.
# Your own script saves one of the two in `source`, under its original name.
channel: alipay
kind: business
format: csv
encoding: gb18030
skip: 5 # skip and the column numbers apply to bills with other titles
footer:
  - {begins: "#---"}
  - {match: '^#+交易合计[:：](?P<count>\d+)笔[,，]商家实收共(?P<sum>[\d.]+)元'}
  - {match: '^#+退款合计[:：](?P<refund_count>\d+)笔[,，]商家实收退款共(?P<refund_sum>-?[\d.]+)元'}
ignore: ["#导出时间"]
fields:
  payment: {title: 商户订单号, column: 2} # send the payment id as out_trade_no
  refund: {title: 退款批次号/请求号, column: 22} # out_request_no
  state: {title: 业务类型, column: 3}
  amount: {title: 订单金额（元）, column: 12}
  total: {title: 商家实收（元）, column: 13} # the footer adds up amounts after merchant discounts
  time: {title: 完成时间, column: 6}
states: {交易: paid, 退款: refund}
amount: decimal
currency: CNY
time: "2006-01-02 15:04:05"
zone: Asia/Shanghai
day_cut: "00:00"
name: '^\d+_(?P<day>\d{8})(_业务明细\.csv|\.csv\.zip)$'
member: '_业务明细\.csv$'
signature: {type: none}
source: {url: /var/spool/alipay}
# Set this, so that Lockstep asks the channel before it refunds a payment that the bill lacks.
# query: {channels_file: /etc/lockstep/channels.yaml}
