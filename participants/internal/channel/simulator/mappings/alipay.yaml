kind: business
format: csv
encoding: gb18030
skip: 5
footer:
  - {begins: "#---"}
  - {match: '^#+交易合计[:：](?P<count>\d+)笔[,，]商家实收共(?P<sum>[\d.]+)元'}
  - {match: '^#+退款合计[:：](?P<refund_count>\d+)笔[,，]商家实收退款共(?P<refund_sum>-?[\d.]+)元'}
ignore: ["#导出时间"]
fields:
  payment: {title: 商户订单号, column: 2}
  refund: {title: 退款批次号/请求号, column: 22}
  state: {title: 业务类型, column: 3}
  amount: {title: 订单金额（元）, column: 12}
  total: {title: 商家实收（元）, column: 13}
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
