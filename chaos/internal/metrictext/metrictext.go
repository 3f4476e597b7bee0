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
// A sample with labels also appears alone, under a key such as NAME{origin="east"}.
func Sums(text io.Reader) (map[string]float64, error) {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(text)
	if err != nil {
		return nil, err
	}
	samples, err := expfmt.ExtractSamples(&expfmt.DecodeOptions{}, slices.Collect(maps.Values(families))...)
	sums := map[string]float64{}
	for _, sample := range samples {
		name := string(sample.Metric[model.MetricNameLabel])
		sums[name] += float64(sample.Value)
		if series := sample.Metric.String(); series != name {
			sums[series] = float64(sample.Value)
		}
	}
	return sums, err
}
