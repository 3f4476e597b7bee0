# WeChat Pay's trade bill (bill_type ALL), plain or gzip. See docs/reference/mapping-files.md.
# Its download is a signed API call, so your own script saves each bill in `source` as wechat_yyyymmdd.csv.
# For a day without a bill, have the script write the titles, the titles of the totals, and totals of 0.
channel: wechat
kind: business
format: csv
comma: ",`" # each value starts with a backquote; product names may contain commas and quotes
trim: "`"
skip: 1 # skip and the column numbers apply to bills with other titles
footer:
  - {begins: "总交易单数"}
  - {begins: "`", fields: {count: {column: 1}, sum: {column: 6}, refund_sum: {column: 7}}}
fields:
  payment: {title: 商户订单号, column: 7} # send the payment id as out_trade_no
  refund: {title: 商户退款单号, column: 16, none: "0"} # out_refund_no
  state: {title: 交易状态, column: 10}
  refund_state: {title: 退款状态, column: 20}
  amount: {title: 订单金额, column: 25}
  refund_amount: {title: 申请退款金额, column: 26}
  currency: {title: 货币种类, column: 12}
  time: {title: 交易时间, column: 1}
states: {SUCCESS: paid, REFUND: refund, REVOKED: other}
# A refund is listed once, when it is accepted.
refund_states: {SUCCESS: paid, PROCESSING: paid, FAIL: failed, CHANGE: failed}
amount: decimal
time: "2006-01-02 15:04:05"
zone: Asia/Shanghai
day_cut: "00:00"
name: '^wechat_(?P<day>\d{8})\.csv$'
signature: {type: none}
source: {url: /var/spool/wechat}
# Set this, so that Lockstep asks the channel before it refunds a payment that the bill lacks.
# query: {channels_file: /etc/lockstep/channels.yaml}
