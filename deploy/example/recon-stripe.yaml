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
  time: {title: created}
# Other categories, such as dispute, open a case.
states: {charge: paid, refund: refund, refund_failure: failed, charge_failure: failed, fee: ignore, tax: ignore, payout: ignore, payout_reversal: ignore}
amount: major
time: "2006-01-02 15:04:05"
zone: UTC
day_cut: "00:00"
name: '^stripe_(?P<day>\d{8})\.csv$'
signature: {type: none}
source: {url: /var/spool/stripe}
