package cluster

import (
	"context"
	"io"
	"net/http"
	"strings"
	"time"

	"fluxmq.io/operator/plan"
)

// probeTimeout is that of the readiness probe, so a slow node that is ready also counts as in sync.
const probeTimeout = 5 * time.Second

// A node gives this reason only if it is not fenced and its view is current (broker/context/in_sync.c).
const outsideISR = "is outside the ISR of"

// newProbeClient uses no proxy and follows no redirect. It keeps no connection, because pods reuse addresses.
func newProbeClient() *http.Client {
	return &http.Client{
		Timeout:       probeTimeout,
		Transport:     &http.Transport{DisableKeepAlives: true, MaxResponseHeaderBytes: 16 << 10},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// probe asks the node itself, because a pod's readiness is several seconds late (O2).
func probe(ctx context.Context, web *http.Client, address string) (health plan.Health, onlyLags bool) {
	switch status, why := get(ctx, web, "http://"+address+"/in-sync"); status {
	case http.StatusOK:
		return plan.InSync, false
	case http.StatusServiceUnavailable:
		switch status, _ := get(ctx, web, "http://"+address+"/ready"); status {
		case http.StatusOK:
			return plan.Behind, strings.Contains(why, outsideISR)
		case http.StatusServiceUnavailable:
			return plan.Joining, false
		}
	}
	return plan.Unknown, false
}

// get returns the status 0 if there is no response.
func get(ctx context.Context, web *http.Client, url string) (status int, body string) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, ""
	}
	response, err := web.Do(request)
	if err != nil {
		return 0, ""
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(response.Body, outputBytes)) // Without its text, a response proves less.
	return response.StatusCode, string(text)
}
