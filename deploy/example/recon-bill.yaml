# A statement in lines of fixed width: see docs/reconciliation.md.
channel: acme
only_channel: true # payments that name no channel are its own; leave it out where there is another one
kind: bill
format: fixed
header: {begins: "H", fields: {opening: {from: 2, width: 15}}}
trailer: {begins: "T", fields: {count: {from: 2, width: 8}, sum: {from: 10, width: 15}, closing: {from: 25, width: 15}}}
fields:
  account: {from: 1, width: 20}
  transfer: {from: 21, width: 40}
  direction: {from: 61, width: 1}
  amount: {from: 62, width: 15}
  time: {from: 77, width: 14}
amount: minor
currency: CNY
time: "20060102150405"
zone: Asia/Shanghai
day_cut: "22:00"
name: '^statement_(?P<day>\d{8})_(?P<part>\d)\.txt$'
parts: 2
signature: {type: ed25519, key_file: /etc/lockstep/acme.pub}
source: {url: "https://files.example.com/statement_{day}_{part}.txt", token_file: /etc/lockstep/acme.token}
accounts: ["house:paid:CNY"]
