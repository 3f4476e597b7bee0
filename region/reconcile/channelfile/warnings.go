package channelfile

// Warnings lists the reasons why this mapping cannot prove that a payment is missing from a statement.
// While there is one, reconciliation opens cases and refunds nothing automatically.
func (m *Mapping) Warnings() []string {
	var warnings []string
	if m.zoneAssumed {
		warnings = append(warnings, "the mapping has no zone, so UTC is assumed")
	}
	if m.cutAssumed && !m.Says("cut") {
		warnings = append(warnings, "the mapping has no day_cut, so 22:00 is assumed")
	}
	if m.extraDocument {
		warnings = append(warnings, "the mapping has settings after a --- line, which are ignored")
	}
	if m.Totals == "none" && m.Kind != Funds {
		warnings = append(warnings, "the mapping waives control totals, so an incomplete file cannot be detected")
	}
	if m.Refunds == "manual" {
		warnings = append(warnings, "the mapping sets refunds: manual")
	}
	if m.isBank() {
		warnings = append(warnings, "a bank may book an entry days later or under another reference")
	}
	return warnings
}
