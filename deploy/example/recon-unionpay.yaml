# UnionPay's merchant transaction file (ZM). See docs/reference/mapping-files.md.
# Send the payment id as the order id.
channel: unionpay
kind: business
format: fixed
encoding: gb18030
totals: none
fields:
  state: {from: 1, width: 3}
  time: {from: 36, width: 10}
  amount: {from: 67, width: 12}
  payment: {from: 113, width: 32}
states: {S22: paid, S30: refund, "*": other} # purchases; refunds and other transaction codes open a case
amount: minor
currency: CNY
time: "0102150405" # the year comes from the file's name
zone: Asia/Shanghai
day_cut: "23:00"
name: '^INN(?P<day>\d{6})\d{2}ZM_\d{15}$'
name_date: "060102"
signature: {type: none}
source: {url: /var/spool/unionpay}
