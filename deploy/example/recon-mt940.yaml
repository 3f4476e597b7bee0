# A SWIFT MT940 bank statement, compared with one ledger account. See docs/reference/mapping-files.md.
# An entry's end-to-end id, or else its account owner's reference, must equal the ledger's transfer id.
channel: bank
kind: bill
format: mt940
# statement_account: YOUR-IBAN
zone: Europe/Berlin
day_cut: "00:00"
name: '^statement_(?P<day>\d{8})\.sta$'
signature: {type: none}
source: {url: /var/spool/bank}
accounts: ["bank:EUR"] # your ledger account for this bank account
