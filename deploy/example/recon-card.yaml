# The card statement of the channel simulator. See docs/reference/channel-adapters.md.
# Acquirers have no common layout, so adapt this mapping to yours.
channel: card
kind: business
format: csv
header: {begins: "H,", fields: {day: {column: 2}}}
trailer: {begins: "T,", fields: {count: {column: 2}, sum: {column: 3}}} # refunds are negative
skip: 1
fields:
  state: {column: 1}
  payment: {column: 3}
  refund: {column: 4}
  amount: {column: 6}
  currency: {column: 7}
  time: {column: 8}
states: {SALE: paid, REFUND: refund}
amount: minor
time: "2006-01-02 15:04:05"
zone: Asia/Shanghai
day_cut: "00:00"
name: '^card_(?P<day>\d{8})\.csv$'
signature: {type: none}
source: {url: /var/spool/card}
