package main

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// This file holds the watch to files that are not what they seem: half written, replaced, of a day that has more of them.

// inParts has the mapping's files be numbered, and says more of them.
func (w *reconWorld) inParts(more string) {
	w.t.Helper()
	mapping := fmt.Sprintf(reconMapping, filepath.Join(w.dir, "outbox"))
	w.write("mapping.yaml", strings.Replace(mapping, `\d{8})\.csv`, `\d{8})_(?P<part>\d)\.csv`, 1)+more)
}

const paidLine = "m,1,100,OK,2024-11-20T12:00:01Z\n"

// A file of a day that has not ended is left where it is: the channel may write it all day long.
func TestAFileOfADayThatHasNotEndedIsNotFetched(t *testing.T) {
	w := newReconWorld(t)
	name := "acme_" + time.Now().UTC().AddDate(0, 0, 2).Format("20060102") + ".csv"
	w.write("outbox/"+name, "T,0,0\n")
	w.says(w.do(exitOK, "fetch"), "nothing new")
	w.write(name, "T,0,0\n")
	w.says(w.do(exitFailure, "load", filepath.Join(w.dir, name)), "day: it ends at")
}

// A channel that sends one more part than the mapping knows of has its orders in it: the day is not compared without them.
func TestADayWithMorePartsThanTheMappingSaysIsNotCompared(t *testing.T) {
	w := newReconWorld(t)
	w.inParts("")
	w.write("outbox/acme_20241120_1.csv", "T,0,0\n")
	w.write("outbox/acme_20241120_2.csv", paidLine+"T,1,100\n")
	w.says(w.do(exitFailure, "watch", "--once"), "parts: acme_20241120_2.csv is part 2 of its day, and the mapping says that 1 make one")
	w.says(w.do(exitOK, "cases"), "no case is open")
	w.inParts("parts: 2\n")
	w.says(w.do(exitOK, "watch", "--once"), "1 matched", "no unresolved differences")
}

// A file that the channel replaces before its day is compared is said, and the day waits for a person's word.
func TestAFileThatTheChannelReplacesIsNotComparedUnseen(t *testing.T) {
	w := newReconWorld(t)
	w.write("outbox/acme_20241120.csv", "T,0,0\n")
	w.do(exitOK, "fetch")
	w.do(exitOK, "load")
	w.write("outbox/acme_20241120.csv", paidLine+"T,1,100\n")
	w.says(w.do(exitFailure, "watch", "--once"), "is loaded already", "differs from the loaded file of that name")
	w.says(w.do(exitOK, "cases"), "no case is open")
	w.do(exitOK, "unload", "--day", "2024-11-20", "--reason", "it was replaced")
	w.says(w.do(exitOK, "watch", "--once"), "1 matched", "no unresolved differences")
	w.write("outbox/acme_20241120.csv", paidLine+"T,1,100\n") // the same anew is no other file
	w.do(exitOK, "watch", "--once")
}

// A watch that was away compares all the days that it missed before it reverses anything: what one lacks may stand in the next one's file.
func TestWhatTheNextFileHasIsNotReversed(t *testing.T) {
	w := newReconWorld(t)
	w.write("outbox/acme_20241119.csv", "T,0,0\n")
	w.do(exitOK, "watch", "--once")
	w.write("outbox/acme_20241120.csv", w.lacking())
	w.write("outbox/acme_20241121.csv", "m,1,100,OK,2024-11-20T23:00:01Z\nT,1,100\n")
	w.says(w.do(exitFailure, "watch", "--once"), "not reversed: acme has it as paid on day 20241121")
	out := w.do(exitOK, "report", "--audit")
	if strings.Contains(out, "reversal begun") {
		t.Errorf("a reversal was begun:\n%s", out)
	}
}

// Nor while the next one cannot be compared: a person has to end that first.
func TestWhatAFileHasThatCannotBeComparedIsNotReversed(t *testing.T) {
	w := newReconWorld(t)
	w.inParts("")
	w.write("outbox/acme_20241119_1.csv", "T,0,0\n")
	w.do(exitOK, "watch", "--once")
	w.write("outbox/acme_20241120_1.csv", w.lacking())
	w.write("outbox/acme_20241121_1.csv", "m,1,100,OK,2024-11-20T23:00:01Z\nT,1,100\n")
	w.write("outbox/acme_20241121_2.csv", "T,0,0\n")
	w.says(w.do(exitFailure, "watch", "--once"), "part 2 of its day", "HELD: ")
	w.do(exitFailure, "watch", "--once")
	w.untouched()
}

// Nor while the next one was refused: the right one has not come yet.
func TestWhatARefusedFileMayHaveIsNotReversed(t *testing.T) {
	for _, place := range []string{"outbox/", "recon/inbox/"} {
		t.Run(place, func(t *testing.T) { theRefused(newReconWorld(t), place) })
	}
}

func theRefused(w *reconWorld, place string) {
	w.write("outbox/acme_20241119.csv", "T,0,0\n")
	w.do(exitOK, "watch", "--once")
	late := "m,1,100,OK,2024-11-20T23:00:01Z\n"
	w.write("outbox/acme_20241120.csv", w.lacking())
	w.write(place+"acme_20241121.csv", late+"T,2,100\n")
	w.says(w.do(exitFailure, "watch", "--once"), "acme_20241121.csv.refused", "HELD: ")
	w.says(w.do(exitFailure, "run", "--day", "2024-11-20"), "HELD: ")
	w.write(place+"acme_20241121.csv", late+"T,1,100\n")
	w.do(exitFailure, "watch", "--once")
	w.says(w.do(exitOK, "cases"), "not reversed: acme has it as paid on day 20241121")
	w.untouched()
}

// Nor while its source does not give it.
func TestWhatAFileMayHaveThatCannotBeFetchedIsNotReversed(t *testing.T) {
	w := newReconWorld(t)
	down, statement := true, w.lacking()
	w.over(func(rw http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "_20241120.csv"):
			fmt.Fprint(rw, statement)
		case !strings.HasSuffix(r.URL.Path, "_20241121.csv"):
			rw.WriteHeader(http.StatusNotFound)
		case down:
			rw.WriteHeader(http.StatusServiceUnavailable)
		default:
			fmt.Fprint(rw, "m,1,100,OK,2024-11-20T23:00:01Z\nT,1,100\n")
		}
	})
	w.says(w.do(exitFailure, "watch", "--once", "--first", "2024-11-20"), "503", "long", "HELD: the file of day 20241121 could not be fetched", "or reports that there is none (404 over HTTP)")
	w.says(w.do(exitFailure, "watch", "--once"), "503", "HELD: ")
	down = false
	w.do(exitFailure, "watch", "--once")
	w.says(w.do(exitOK, "cases"), "not reversed: acme has it as paid on day 20241121")
	w.untouched()
}

// A day that has not ended has no file: that a source refuses its name holds nothing.
func TestADayThatHasNotEndedHoldsNothing(t *testing.T) {
	w := newReconWorld(t)
	// Avoid a cut of 00:00, which ends a day at the following midnight.
	cut := time.Now().UTC().Truncate(time.Hour).Add(-61 * time.Minute)
	w.over(func(rw http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, cut.Format("_20060102.csv")) {
			rw.WriteHeader(http.StatusForbidden)
			return
		}
		fmt.Fprintf(rw, "m,9,900,OK,%s\nT,1,900\n", cut.Add(-2*time.Hour).Format(time.RFC3339))
	})
	w.lacking()
	raw, err := os.ReadFile(filepath.Join(w.dir, "mapping.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	w.write("mapping.yaml", strings.Replace(string(raw), `"22:00"`, cut.Format(`"15:04"`), 1))
	db, _, err := sqldb.Open(t.Context(), "sqlite:"+filepath.Join(w.dir, "books", "merchant.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := db.Exec("UPDATE payment SET created_ms = ?, decided_ms = ?", cut.Add(-2*time.Hour).UnixMilli(), cut.Add(-2*time.Hour).UnixMilli()); err != nil {
		t.Fatal(err)
	}
	out := w.do(exitFailure, "watch", "--once", "--first", cut.Format("2006-01-02"))
	w.says(out, "403", "payments: it is empty") // which is how far a reversal comes here
	if strings.Contains(out, "HELD") {
		t.Error(out)
	}
}

// A channel that writes into a file when it made it, or has its lines in no fixed order, gives another one at each download, which says the same. One
// that says something else is another one.
func TestAFileThatIsMadeAnewAtEachDownloadIsTheSame(t *testing.T) {
	w := newReconWorld(t)
	made, more := 0, ""
	w.over(func(rw http.ResponseWriter, r *http.Request) {
		made++
		switch {
		case strings.HasSuffix(r.URL.Path, "_20241120.csv"):
			lines := []string{paidLine, "nonsense\n", "more of it\n"}
			at := made % 3
			fmt.Fprintf(rw, "H,made at %d\n%sT,3,100\n", made*1000, strings.Join(append(lines[at:], lines[:at]...), ""))
		case strings.HasSuffix(r.URL.Path, "_20241121.csv"):
			fmt.Fprintf(rw, "H,made at %d\n%s", made*1000, cmp.Or(more, "T,0,0\n"))
		default:
			rw.WriteHeader(http.StatusNotFound)
		}
	})
	w.dated()
	w.do(exitOK, "fetch", "--day", "2024-11-20")
	w.do(exitOK, "load")
	w.says(w.do(exitFailure, "watch", "--once"), "loaded before: nothing changed", "1 matched", "day 20241121", "no unresolved differences")
	if out := w.do(exitOK, "watch", "--once"); strings.Contains(out, "loaded already") {
		t.Error(out)
	}
	if files, err := filepath.Glob(filepath.Join(w.dir, "recon", "files", "*")); err != nil || len(files) != 2 {
		t.Errorf("%q, %v", files, err)
	}
	more = "m,2,250,OK,2024-11-21T13:00:00Z\nT,1,250\n"
	w.says(w.do(exitFailure, "watch", "--once"), "is loaded already", "lockstep recon amend")
	w.do(exitOK, "reject", filepath.Join(w.dir, "recon", "inbox", "acme-business", "acme_20241121.csv"), "--reason", "another account's")
	for range 2 {
		w.do(exitOK, "watch", "--once")
	}
}

// Nor is it loaded again after a person has taken it back.
func TestAFileThatIsMadeAnewStaysTakenBack(t *testing.T) {
	w := newReconWorld(t)
	made, text := 0, "m,3,1,OK,2024-11-20T12:00:01Z\nT,1,1\n"
	w.over(func(rw http.ResponseWriter, r *http.Request) {
		if made++; !strings.HasSuffix(r.URL.Path, "_20241120.csv") {
			rw.WriteHeader(http.StatusNotFound)
			return
		}
		fmt.Fprintf(rw, "H,made at %d\n%s", made, text)
	})
	w.dated()
	w.do(exitOK, "fetch", "--day", "2024-11-20")
	w.do(exitOK, "load")
	w.do(exitOK, "unload", "--day", "2024-11-20", "--reason", "another account's")
	for range 2 {
		w.says(w.do(exitOK, "watch", "--once", "--first", "2024-11-20"), "0 of the 1 files")
	}
	text = paidLine + "T,1,100\n"
	w.says(w.do(exitOK, "watch", "--once", "--first", "2024-11-20"), "1 matched", "no unresolved differences")
}

// Also where a newer download of it had come before.
func TestANewerDownloadOfAFileThatWasTakenBackIsNotLoaded(t *testing.T) {
	w := newReconWorld(t)
	w.dated()
	wrong := "m,3,1,OK,2024-11-20T12:00:01Z\nT,1,1\n"
	w.write("outbox/acme_20241120.csv", "H,made at 1\n"+wrong)
	w.do(exitOK, "fetch")
	w.do(exitOK, "load")
	w.write("outbox/acme_20241120.csv", "H,made at 2\n"+wrong)
	w.says(w.do(exitOK, "fetch"), "fetched")
	w.do(exitOK, "unload", "--day", "2024-11-20", "--reason", "another account's")
	w.says(w.do(exitOK, "load"), "nothing to load")
}

// One that is signed is loaded again after a newer download of it came: the signature that lies beside it is its own.
func TestASignedFileIsLoadedAgainAfterANewerDownload(t *testing.T) {
	w := newReconWorld(t)
	w.of("first")
	w.dated()
	w.signed("first", "outbox/acme_20241120.csv", "H,made at 1\n"+paidLine+"T,1,100\n")
	w.do(exitOK, "fetch")
	w.do(exitOK, "load")
	w.signed("first", "outbox/acme_20241120.csv", "H,made at 2\n"+paidLine+"T,1,100\n")
	w.do(exitOK, "fetch")
	w.says(w.do(exitOK, "load"), "loaded before: nothing changed")
	w.do(exitOK, "unload", "--day", "2024-11-20", "--again", "--reason", "a wrong column")
	w.says(w.do(exitOK, "load"), "1 lines, 0 bad")
}

// dated has the mapping's files say when they were made.
func (w *reconWorld) dated() {
	w.t.Helper()
	raw, err := os.ReadFile(filepath.Join(w.dir, "mapping.yaml"))
	if err != nil {
		w.t.Fatal(err)
	}
	w.write("mapping.yaml", string(raw)+`header: {begins: "H", fields: {}}`+"\n")
}

// over has the mapping's files come over HTTP.
func (w *reconWorld) over(files http.HandlerFunc) {
	w.t.Helper()
	srv := httptest.NewServer(files)
	w.t.Cleanup(srv.Close)
	w.write("mapping.yaml", fmt.Sprintf(reconMapping, `"`+srv.URL+`/acme_{day}.csv"`))
}

// untouched says that no reversal was begun.
func (w *reconWorld) untouched() {
	w.t.Helper()
	if out := w.do(exitOK, "report", "--audit"); strings.Contains(out, "reversal begun") {
		w.t.Errorf("a reversal was begun:\n%s", out)
	}
}

// What a channel corrects of a day that was compared is noticed, and taken by a person's word.
func TestACorrectionOfAComparedDayIsNoticedAndTaken(t *testing.T) {
	w := newReconWorld(t)
	w.write("outbox/acme_20241120.csv", paidLine+"T,1,100\n")
	w.do(exitOK, "watch", "--once")
	w.write("outbox/acme_20241120.csv", paidLine+"m,2,250,OK,2024-11-20T13:00:00Z\nT,2,350\n")
	w.says(w.do(exitFailure, "watch", "--once"), "is loaded already", "lockstep recon amend")
	amend := []string{"amend", filepath.Join(w.dir, "recon", "inbox", "acme-business", "acme_20241120.csv"), "--reason", "the channel forgot one"}
	w.says(w.do(exitOK, append(amend, "--dry-run")...), "corrected", "1 changed orders or unreadable lines would be cases")
	w.says(w.do(exitOK, "cases"), "no case is open")
	w.says(w.do(exitOK, amend...), "corrected", "next: lockstep recon cases")
	w.says(w.do(exitOK, "cases"), "the original statement had no paid line; the corrected one has 2.50 CNY")
	w.says(w.do(exitFailure, amend...), "nothing is to be done")
	w.do(exitOK, "watch", "--once")
}

// A channel that takes its correction back is noticed too: the first file is another one then.
func TestACorrectionThatIsTakenBackIsNoticed(t *testing.T) {
	w := newReconWorld(t)
	first := paidLine + "T,1,100\n"
	w.write("outbox/acme_20241120.csv", first)
	w.do(exitOK, "watch", "--once")
	w.write("outbox/acme_20241120.csv", paidLine+"m,2,250,OK,2024-11-20T13:00:00Z\nT,2,350\n")
	w.do(exitFailure, "watch", "--once")
	amend := []string{"amend", filepath.Join(w.dir, "recon", "inbox", "acme-business", "acme_20241120.csv"), "--reason", "as the channel says"}
	w.do(exitOK, amend...)
	w.do(exitOK, "watch", "--once")
	w.write("outbox/acme_20241120.csv", first)
	w.says(w.do(exitFailure, "watch", "--once"), "is loaded already", "lockstep recon amend")
	w.says(w.do(exitOK, amend...), "taken-back")
	w.do(exitOK, "watch", "--once")
}

// One that is taken in the place of a file of the inbox for all channels leaves nothing to do there.
func TestACorrectionOfAFileInTheSharedInbox(t *testing.T) {
	w := newReconWorld(t)
	w.do(exitOK, "cases") // makes the directory
	w.write("recon/inbox/acme_20241120.csv", paidLine+"T,1,100\n")
	w.do(exitOK, "watch", "--once")
	w.write("outbox/acme_20241120.csv", paidLine+"m,2,250,OK,2024-11-20T13:00:00Z\nT,2,350\n")
	w.do(exitFailure, "watch", "--once")
	w.do(exitOK, "amend", filepath.Join(w.dir, "recon", "inbox", "acme-business", "acme_20241120.csv"), "--reason", "as the channel says")
	w.do(exitOK, "watch", "--once")
}

// Nor does one with another name: the first still lies in the inbox, and at the channel.
func TestACorrectionWithAnotherNameLeavesNothingToDo(t *testing.T) {
	w := newReconWorld(t)
	w.write("mapping.yaml", strings.Replace(fmt.Sprintf(reconMapping, filepath.Join(w.dir, "outbox")), `\d{8})\.csv`, `\d{8})_\d{4}\.csv`, 1))
	w.write("outbox/acme_20241120_0900.csv", paidLine+"T,1,100\n")
	w.do(exitOK, "watch", "--once")
	w.write("outbox/acme_20241120_1500.csv", paidLine+"m,2,250,OK,2024-11-20T13:00:00Z\nT,2,350\n")
	w.says(w.do(exitFailure, "watch", "--once"), "is loaded already")
	w.do(exitOK, "amend", filepath.Join(w.dir, "recon", "inbox", "acme-business", "acme_20241120_1500.csv"), "--reason", "as the channel says")
	for range 2 {
		w.do(exitOK, "watch", "--once")
	}
	w.says(w.do(exitOK, "fetch"), "nothing new")
	w.write("outbox/acme_20241120_1800.csv", paidLine+"T,1,100\n") // the first once more: it holds after all
	w.says(w.do(exitFailure, "watch", "--once"), "is loaded already")
	w.says(w.do(exitOK, "amend", filepath.Join(w.dir, "recon", "inbox", "acme-business", "acme_20241120_1800.csv"), "--reason", "as the channel says"), "taken-back")
	w.do(exitOK, "watch", "--once")
}

// Nor does a refused file hold anything once the right one has come, also with another name.
func TestARefusedFileHoldsNothingOnceTheRightOneHasCome(t *testing.T) {
	w := newReconWorld(t)
	w.write("mapping.yaml", strings.Replace(fmt.Sprintf(reconMapping, filepath.Join(w.dir, "outbox")), `\d{8})\.csv`, `\d{8})_\d{4}\.csv`, 1))
	w.write("outbox/acme_20241120_0900.csv", "T,1,100\n")
	w.says(w.do(exitFailure, "watch", "--once"), "it was set aside")
	w.write("outbox/acme_20241120_1500.csv", w.lacking())
	w.says(w.do(exitFailure, "watch", "--once"), "HELD: ") // the first lies there again, and a person has to say that it does not hold
	w.do(exitOK, "reject", filepath.Join(w.dir, "recon", "inbox", "acme-business", "acme_20241120_0900.csv"), "--reason", "the channel has sent it anew")
	out := w.do(exitFailure, "watch", "--once")
	w.says(out, "payments: it is empty") // which is how far a reversal comes here
	if strings.Contains(out, "HELD") {
		t.Error(out)
	}
}

// But a refused correction holds what only it may have, whichever other file of its day is taken, before its day is compared or after.
func TestARefusedCorrectionHoldsWhateverElseIsTaken(t *testing.T) {
	w := newReconWorld(t)
	w.write("mapping.yaml", strings.Replace(fmt.Sprintf(reconMapping, filepath.Join(w.dir, "outbox")), `\d{8})\.csv`, `\d{8})(-\d)?\.csv`, 1))
	held := func() {
		t.Helper()
		w.says(w.do(exitFailure, "run", "--day", "2024-11-20"), "long", "HELD: ")
		w.untouched()
	}
	w.write("outbox/acme_20241120-1.csv", paidLine+"T,1,101\n")
	w.write("outbox/acme_20241120.csv", w.lacking())
	w.do(exitOK, "fetch")
	w.says(w.do(exitFailure, "load"), "acme_20241120-1.csv.refused", "acme_20241120.csv: acme business day 20241120")
	held()
	w.write("outbox/acme_20241120-2.csv", "m,2,250,OK,2024-11-20T13:00:00Z\nT,1,250\n")
	w.do(exitFailure, "watch", "--once")
	w.do(exitOK, "amend", filepath.Join(w.dir, "recon", "inbox", "acme-business", "acme_20241120-2.csv"), "--reason", "as the channel says")
	held()
}

// A refused file that the channel leaves where it is holds until a person has rejected it, and is not fetched again then. Sent anew it is.
func TestARefusedFileThatStaysAtTheChannelIsRejected(t *testing.T) {
	w := newReconWorld(t)
	w.of("first")
	raw, err := os.ReadFile(filepath.Join(w.dir, "mapping.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	w.write("mapping.yaml", strings.Replace(string(raw), `\d{8})\.csv`, `\d{8})_\d{4}\.csv`, 1))
	bad, text := "outbox/acme_20241120_0900.csv", "m,2,250,OK,2024-11-20T13:00:00Z\nT,1,250\n"
	w.signed("second", bad, text)
	w.signed("first", "outbox/acme_20241120_1500.csv", w.lacking())
	for range 2 {
		w.says(w.do(exitFailure, "watch", "--once"), "the signature is wrong")
		w.says(w.do(exitFailure, "run", "--day", "2024-11-20"), "HELD: ", "lockstep recon reject")
	}
	refused := filepath.Join(w.dir, "recon", "inbox", "first-business", "acme_20241120_0900.csv.refused")
	w.says(w.do(exitOK, "reject", refused, "--reason", "the later one holds"), "ignored from now on")
	out := w.do(exitFailure, "watch", "--once") + w.do(exitFailure, "run", "--day", "2024-11-20")
	w.says(out, "payments: it is empty") // which is how far a reversal comes here
	if strings.Contains(out, "HELD") || strings.Contains(out, "signature") {
		t.Error(out)
	}
	w.signed("first", bad, text)
	w.says(w.do(exitFailure, "watch", "--once"), "is loaded already", "lockstep recon amend")
}

// One that is taken from elsewhere takes the old one's place in the inbox too: nobody is told to put that back.
func TestACorrectionFromElsewhereLeavesNothingToDo(t *testing.T) {
	w := newReconWorld(t)
	w.write("outbox/acme_20241120.csv", paidLine+"T,1,100\n")
	w.do(exitOK, "watch", "--once")
	w.write("acme_20241120.csv", paidLine+"m,2,250,OK,2024-11-20T13:00:00Z\nT,2,350\n")
	w.do(exitOK, "amend", filepath.Join(w.dir, "acme_20241120.csv"), "--reason", "it came by mail")
	if out := w.do(exitFailure, "run", "--day", "2024-11-20"); strings.Contains(out, "HELD") {
		t.Error(out)
	}
	w.do(exitOK, "watch", "--once")
	w.says(w.do(exitOK, "fetch"), "nothing new") // the channel still has the old one
}

// A part that comes after its day was compared without it is not taken in silence.
func TestAPartThatComesTooLateIsAPersons(t *testing.T) {
	w := newReconWorld(t)
	w.inParts("")
	w.write("outbox/acme_20241120_1.csv", paidLine+"T,1,100\n")
	w.do(exitOK, "watch", "--once")
	w.write("outbox/acme_20241120_2.csv", "m,2,250,OK,2024-11-20T13:00:00Z\nT,1,250\n")
	w.inParts("parts: 2\n")
	w.says(w.do(exitFailure, "watch", "--once"), "was compared without it", "lockstep recon amend")
	w.says(w.do(exitOK, "amend", filepath.Join(w.dir, "recon", "inbox", "acme-business", "acme_20241120_2.csv"), "--reason", "it came late"), "corrected")
	w.do(exitOK, "watch", "--once")
}

// Of two files a person says which holds: the other one is passed over, and not fetched again. One that is written over in place is noticed.
func TestAPersonSaysWhichFileHolds(t *testing.T) {
	w := newReconWorld(t)
	w.do(exitOK, "cases") // makes the directory
	w.write("recon/inbox/acme_20241120.csv", "T,0,0\n")
	w.says(w.do(exitOK, "load"), "0 lines")
	w.write("recon/inbox/acme_20241120.csv", paidLine+"T,1,100\n") // in place
	w.says(w.do(exitFailure, "run", "--day", "2024-11-20"), "differs from the loaded file of that name")
	w.do(exitOK, "unload", "--day", "2024-11-20", "--reason", "it was written over")
	w.write("outbox/acme_20241120.csv", "m,3,1,OK,2024-11-20T12:00:01Z\nT,1,1\n") // another account's
	w.do(exitOK, "fetch")
	wrong := filepath.Join(w.dir, "recon", "inbox", "acme-business", "acme_20241120.csv")
	w.says(w.do(exitOK, "reject", wrong, "--reason", "another account's"), "ignored from now on")
	w.says(w.do(exitFailure, "reject", wrong, "--reason", "again"), "is not waiting")
	w.says(w.do(exitOK, "watch", "--once", "--first", "2024-11-20"), "1 matched")
	w.says(w.do(exitOK, "fetch"), "nothing new")
}

// A new file that a person puts into the inbox for all channels is noticed also where the channel's own inbox has the old one.
func TestANewFileInTheSharedInboxIsNoticed(t *testing.T) {
	w := newReconWorld(t)
	w.write("outbox/acme_20241120.csv", "T,0,0\n")
	w.do(exitOK, "fetch")
	w.do(exitOK, "load")
	w.write("recon/inbox/acme_20241120.csv", paidLine+"T,1,100\n")
	w.says(w.do(exitFailure, "load"), "is loaded already")
	w.says(w.do(exitFailure, "run", "--day", "2024-11-20"), "differs from the loaded file of that name")
}

// What is due of a day waits while a correction of it lies in the inbox.
func TestNothingIsReversedWhileACorrectionWaits(t *testing.T) {
	w := newReconWorld(t)
	w.write("outbox/acme_20241120.csv", "nonsense\nT,1,0\n")
	w.do(exitFailure, "watch", "--once")
	w.write("outbox/acme_20241120.csv", paidLine+"T,1,100\n")
	w.do(exitFailure, "watch", "--once")
	for line := range strings.Lines(w.do(exitOK, "cases")) {
		if strings.Contains(line, "bad-line") {
			w.do(exitOK, "settle", strings.Fields(line)[0], "--reason", "it was sent anew")
		}
	}
	w.do(exitFailure, "watch", "--once")
	w.says(w.do(exitFailure, "run", "--day", "2024-11-20"), "HELD:", "lockstep recon amend")
	w.untouched()
}

// Of several parts the wrong one is taken back; the others stay.
func TestOneOfSeveralPartsIsTakenBack(t *testing.T) {
	w := newReconWorld(t)
	w.inParts("parts: 2\n")
	w.write("outbox/acme_20241120_1.csv", paidLine+"T,1,100\n")
	w.write("outbox/acme_20241120_2.csv", "m,3,1,OK,2024-11-20T12:00:01Z\nT,1,1\n")
	w.do(exitOK, "fetch")
	w.do(exitOK, "load")
	back := []string{"unload", "--day", "2024-11-20", "--reason", "another account's"}
	w.says(w.do(exitFailure, back...), "name the one that is wrong")
	w.says(w.do(exitOK, append(back, "--file", "acme_20241120_2.csv")...), "removed acme_20241120_2.csv")
	w.write("outbox/acme_20241120_2.csv", "m,3,1,OK,2024-11-20T12:00:01Z\nT,1,1\n") // the same again
	w.says(w.do(exitOK, "watch", "--once", "--first", "2024-11-20"), "1 of the 2 files")
	w.write("outbox/acme_20241120_2.csv", "T,0,0\n")
	w.says(w.do(exitOK, "watch", "--once", "--first", "2024-11-20"), "1 matched", "no unresolved differences")
}

// The first day that a person names holds, whatever was loaded to try it out.
func TestTheFirstDayIsTheOneThatIsNamed(t *testing.T) {
	w := newReconWorld(t)
	w.write("outbox/acme_20241120.csv", "T,0,0\n")
	w.do(exitOK, "fetch")
	w.do(exitOK, "load")
	w.write("outbox/acme_20241121.csv", "T,0,0\n")
	w.says(w.do(exitOK, "watch", "--once", "--first", "2024-11-21"), "day 20241121", "no unresolved differences")
	w.says(w.do(exitFailure, "run", "--day", "2024-11-20"), "day 20241120")
}

// A file that was read with a wrong mapping is loaded again with the right one.
func TestAFileIsLoadedAgainWhereTheMappingWasWrong(t *testing.T) {
	w := newReconWorld(t)
	raw, err := os.ReadFile(filepath.Join(w.dir, "mapping.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	w.write("mapping.yaml", strings.Replace(string(raw), "order_no: {column: 2}", "order_no: {column: 1}", 1))
	w.write("outbox/acme_20241120.csv", paidLine+"T,1,100\n")
	w.do(exitOK, "fetch")
	w.do(exitOK, "load")
	w.write("mapping.yaml", string(raw))
	w.says(w.do(exitOK, "unload", "--day", "2024-11-20", "--again", "--reason", "a wrong column"), "next: lockstep recon load")
	w.says(w.do(exitOK, "watch", "--once"), "1 matched", "no unresolved differences")
}
