//go:build !lockstep_no_mysql && !lockstep_no_postgres

package sqlconn

import (
	"strings"
	"testing"
)

func TestOptionsReachTheDriversAsWritten(t *testing.T) {
	pg, err := Parse("postgres://u@h/db?durability=server&options=-c%20search_path%3Dpay")
	if err != nil || !pg.ServerDurability || pg.Postgres.RuntimeParams["options"] != "-c search_path=pay" || pg.Postgres.RuntimeParams["durability"] != "" {
		t.Errorf("%+v, %v", pg, err)
	}
	for _, options := range []string{"sslmode=verify-full", "tls=true"} {
		my, err := Parse("mysql://u:p%2F%3F@[::1]/db?time_zone=%27Asia/Tokyo%27&" + options)
		if err != nil {
			t.Fatal(err)
		}
		c := my.MySQL
		if c.Passwd != "p/?" || c.Addr != "[::1]:3306" || c.TLS.ServerName != "::1" || c.TLS.InsecureSkipVerify || c.AllowFallbackToPlaintext ||
			len(c.Params) != 1 || c.Params["time_zone"] != "'Asia/Tokyo'" {
			t.Errorf("%s: %+v", options, c)
		}
	}
}

func TestBadOptionsAreNamedWithoutThePassword(t *testing.T) {
	for options, want := range map[string]string{"tls=false&sslmode=require": "conflict", "strict=true": "strict", "timeout=soon": "soon", "sslmode=yes": "sslmode"} {
		if _, err := Parse("mysql://u:secret@h/db?" + options); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", options, err)
		}
	}
}
