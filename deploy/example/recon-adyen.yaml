# Adyen's settlement details report, saved as one file per day. See docs/reference/mapping-files.md.
# Send the payment id as the merchant reference, and the refund number as the refund's reference.
# If settlement lags the payment, lines fall outside the day and open cases.
channel: adyen
kind: business
format: csv
totals: none
fields:
  payment: {title: Merchant Reference}
  refund: {title: Modification Merchant Reference, optional: true}
  state: {title: Type}
  amount: {title: Gross Credit (GC)}
  refund_amount: {title: Gross Debit (GC)}
  currency: {title: Gross Currency}
  zone: {title: TimeZone}
  time: {title: Creation Date}
  net_currency: {title: Net Currency, optional: true} # for lines without a gross amount
  net_credit: {title: Net Credit (NC), optional: true}
  net_debit: {title: Net Debit (NC), optional: true}
states:
  Settled: paid
  Refunded: refund
  RefundedReversed: refund_failed
  "Chargeback*": dispute
  SecondChargeback: dispute
  MiscCosts: fee
  PaymentCost: fee
  Fee: fee # change to ignore if you check fees against the invoice
  MerchantPayout: ignore
  InvoiceDeduction: fee
  DepositCorrection: ignore
  Balancetransfer: ignore
  "*": other
amount: major
time: "2006-01-02 15:04:05"
zone: Europe/Amsterdam # the time zone of your merchant account
day_cut: "00:00"
name: '^adyen_(?P<day>\d{8})\.csv$'
signature: {type: none}
source: {url: /var/spool/adyen}
