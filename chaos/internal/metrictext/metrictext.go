// Package metrictext reads Prometheus's text format.
package metrictext

import (
	"io"
	"maps"
	"slices"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// Sums returns the samples by name, summed over their labels. A histogram has NAME_sum and NAME_count.
func Sums(text io.Reader) (map[string]float64, error) {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(text)
	if err != nil {
		return nil, err
	}
	samples, err := expfmt.ExtractSamples(&expfmt.DecodeOptions{}, slices.Collect(maps.Values(families))...)
	sums := map[string]float64{}
	for _, sample := range samples {
		sums[string(sample.Metric[model.MetricNameLabel])] += float64(sample.Value)
	}
	return sums, err
}
