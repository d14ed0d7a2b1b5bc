package main

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	informers "k8s.io/client-go/tools/cache"
)

func TestRefusedNamespaceIsEmptyUntilItReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refusal := apierrors.NewForbidden(corev1.Resource("pods"), "", errors.New("no Role"))
		var hasRights atomic.Bool
		informer := cacheOptions([]string{"kafka"}).NewInformer(&informers.ListWatch{
			WatchFuncWithContext: func(context.Context, metav1.ListOptions) (watch.Interface, error) { return nil, refusal },
			ListWithContextFunc: func(context.Context, metav1.ListOptions) (runtime.Object, error) {
				if !hasRights.Load() {
					return nil, refusal
				}
				return &corev1.PodList{Items: make([]corev1.Pod, 1)}, nil
			},
		}, &corev1.Pod{}, 0, nil)
		// The default handler keeps a time of the real clock.
		if err := informer.SetWatchErrorHandler(func(*informers.Reflector, error) {}); err != nil {
			t.Fatal(err)
		}
		go informer.RunWithContext(t.Context())
		for _, want := range []int{0, 1, 0} {
			hasRights.Store(want > 0)
			time.Sleep(time.Minute)
			if got := len(informer.GetStore().List()); !informer.HasSynced() || got != want {
				t.Errorf("got %d objects, want %d; synced: %t", got, want, informer.HasSynced())
			}
		}
	})
}
