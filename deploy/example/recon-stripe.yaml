# Stripe's itemized report "Balance change from activity", exported in UTC. See docs/reference/mapping-files.md.
# Store the payment id in the payment's metadata key `payment`, and the refund number in the refund's key `refund_no`.
channel: stripe
kind: business
format: csv
totals: none
fields:
  payment: {title: "payment_metadata[payment]"}
  refund: {title: "refund_metadata[refund_no]", optional: true}
  state: {title: reporting_category}
  amount: {title: gross}
  currency: {title: currency}
  order_amount: {title: customer_facing_amount, optional: true} # before conversion
  order_currency: {title: customer_facing_currency, optional: true}
  time: {title: created}
states:
  charge: paid
  charge_failure: failed
  refund: refund
  refund_failure: refund_failed
  "dispute*": dispute
  network_cost: fee
  fee: fee # change to ignore if you check fees against the invoice
  tax: fee
  payout: ignore
  payout_reversal: ignore
  "*": other
amount: major
time: "2006-01-02 15:04:05"
zone: UTC
day_cut: "00:00"
name: '^stripe_(?P<day>\d{8})\.csv$'
signature: {type: none}
source: {url: /var/spool/stripe}
