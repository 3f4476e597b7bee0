# WeChat Pay's fund flow bill, compared with one ledger account. See docs/reference/mapping-files.md.
channel: wechat
kind: bill
format: csv
comma: ",`"
trim: "`"
footer:
  - {begins: "资金流水总笔数"}
  - {begins: "`", fields: {count: {column: 1}, credit_sum: {column: 3}, debit_sum: {column: 5}}}
fields:
  transfer: {title: 业务凭证号} # must equal the ledger's transfer id
  direction: {title: 收支类型}
  amount: {title: 收支金额(元)}
  time: {title: 记账时间}
directions: {收入: credit, 支出: debit}
amount: decimal
currency: CNY
time: "2006-01-02 15:04:05"
zone: Asia/Shanghai
day_cut: "00:00"
name: '^wechat_funds_(?P<day>\d{8})\.csv$'
signature: {type: none}
source: {url: /var/spool/wechat}
accounts: ["wechat:CNY"] # your ledger account for this balance
