package console

import (
	"bytes"
	"html/template"
	"net/http"
	"strings"
	"time"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/extension"
	"github.com/yuin/goldmark/parser"

	"github.com/lockstep-tx/lockstep/docs"
)

var (
	markdown   = goldmark.New(goldmark.WithExtensions(extension.Table), goldmark.WithParserOptions(parser.WithAutoHeadingID()))
	manualPage = template.Must(template.New("").Parse(`<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<title>{{.Title}} · Lockstep</title><link rel="stylesheet" href="{{.Root}}style.css"><link rel="icon" href="{{.Root}}icon.svg">
<main class="manual"><p><a href="{{.Root}}">Lockstep console</a></p>{{.Body}}</main></html>`))
)

// serveManual renders one page of the manual, so that runbooks are available wherever the console is.
func serveManual(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("page")
	source, err := docs.Pages.ReadFile(name)
	if err != nil {
		http.Error(w, "The manual has no such page. Links to source files work only in the repository.", http.StatusNotFound)
		return
	}
	if !strings.HasSuffix(name, ".md") {
		http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(source))
		return
	}
	var body, page bytes.Buffer
	if err = markdown.Convert(source, &body); err == nil {
		title, _, _ := strings.Cut(strings.TrimPrefix(string(source), "# "), "\n")
		err = manualPage.Execute(&page, map[string]any{"Title": title, "Root": strings.Repeat("../", strings.Count(name, "/")+1), "Body": template.HTML(body.String())})
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	http.ServeContent(w, r, "page.html", time.Time{}, bytes.NewReader(page.Bytes()))
}
