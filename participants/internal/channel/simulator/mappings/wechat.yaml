kind: business
format: csv
comma: ",`"
trim: "`"
skip: 1
footer:
  - {begins: "总交易单数"}
  - {begins: "`", fields: {count: {column: 1}, sum: {column: 6}, refund_sum: {column: 7}}}
fields:
  statement_account: {title: 商户号, column: 3}
  payment: {title: 商户订单号, column: 7}
  refund: {title: 商户退款单号, column: 16, none: "0"}
  state: {title: 交易状态, column: 10}
  refund_state: {title: 退款状态, column: 20}
  amount: {title: 订单金额, column: 25}
  refund_amount: {title: 申请退款金额, column: 26}
  currency: {title: 货币种类, column: 12}
  time: {title: 交易时间, column: 1}
states: {SUCCESS: paid, REFUND: refund}
refund_states: {SUCCESS: paid, PROCESSING: paid, FAIL: failed, CHANGE: failed}
amount: decimal
time: "2006-01-02 15:04:05"
zone: Asia/Shanghai
day_cut: "00:00"
name: '^wechat_(?P<day>\d{8})\.csv$'
signature: {type: none}
