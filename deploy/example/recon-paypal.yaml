# PayPal's settlement report (STL) for one account, in one file. See docs/reference/mapping-files.md.
# Send the payment id as the invoice id, and the refund number in the refund's custom field.
channel: paypal
kind: business
format: csv
summary: {begins: "RF,", fields: {credit_sum: {column: 3}, debit_sum: {column: 4}, count: {column: 19}}} # one per currency
ignore: ["SF,", "SC,", "RC,", "FF,"]
fields:
  payment: {title: Invoice ID}
  refund: {title: Custom Field, optional: true}
  state: {title: Transaction Event Code}
  direction: {title: Transaction Debit or Credit}
  amount: {title: Gross Transaction Amount}
  currency: {title: Gross Transaction Currency}
  time: {title: Transaction Completion Date}
# Currency conversions, deposits and withdrawals are not orders. Other codes, such as fees and chargebacks, open a case.
states: {"T00*": paid, T1107: refund, "T01*": fee, "T02*": ignore, "T03*": ignore, "T04*": ignore, T1106: dispute, T1201: dispute, T1202: dispute, "*": other}
amount: hundredths # also for currencies without decimals, such as JPY
time: "2006/01/02 15:04:05 -0700"
zone: UTC # the time zone of your report
day_cut: "00:00"
name: '^STL-(?P<day>\d{8})\.01\.\d{3}\.CSV$'
signature: {type: none}
source: {url: /var/spool/paypal}
