package main

import (
	"context"
	"errors"
	"net/http"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	informers "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/healthz"

	"fluxmq.io/operator/api/v1alpha1"
)

// cacheOptions keeps other applications' objects out of memory. Without namespaces, the cache covers all of them.
func cacheOptions(namespaces []string) cache.Options {
	all := cache.ByObject{Label: labels.Everything()}
	limited := cache.Options{
		DefaultLabelSelector: labels.SelectorFromSet(labels.Set{v1alpha1.ManagedByLabel: v1alpha1.ManagedBy}),
		DefaultTransform:     cache.TransformStripManagedFields(),
		DefaultNamespaces:    map[string]cache.Config{},
		ByObject: map[client.Object]cache.ByObject{
			&v1alpha1.FluxmqCluster{}: all, &v1alpha1.FluxmqTopic{}: all, &v1alpha1.FluxmqUser{}: all,
		},
	}
	for _, namespace := range namespaces {
		limited.DefaultNamespaces[namespace] = cache.Config{}
	}
	if len(namespaces) > 0 {
		limited.NewInformer = newNamespaceInformer
	}
	return limited
}

// newNamespaceInformer takes a namespace for empty while the operator has no rights in it, as after its deletion.
//
// Invariant: namespaces fail separately. No controller starts before every informer has its first list. The watch still
// fails, so the informer logs the refusal and lists again within a minute.
func newNamespaceInformer(source informers.ListerWatcher, kind runtime.Object, resync time.Duration,
	indexers informers.Indexers) informers.SharedIndexInformer {
	server := informers.ToListerWatcherWithContext(source)
	return informers.NewSharedIndexInformer(&informers.ListWatch{
		WatchFuncWithContext: server.WatchWithContext,
		ListWithContextFunc: func(ctx context.Context, options metav1.ListOptions) (runtime.Object, error) {
			list, err := server.ListWithContext(ctx, options)
			if apierrors.IsForbidden(err) && options.Continue == "" { // A part of a list could hide a resource's rival.
				return &metav1.List{}, nil
			}
			return list, err
		},
	}, kind, resync, indexers)
}

// servesAny fails if the operator has lost its rights in all the namespaces that it was given.
func servesAny(live client.Reader, namespaces []string) healthz.Checker {
	return func(request *http.Request) (err error) {
		for _, namespace := range namespaces {
			err = live.List(request.Context(), &v1alpha1.FluxmqClusterList{}, client.InNamespace(namespace), client.Limit(1))
			if !apierrors.IsForbidden(err) {
				return nil
			}
		}
		return err
	}
}

// cachesAreFilled fails until the operator has listed what it watches.
func cachesAreFilled(caches cache.Cache) healthz.Checker {
	return func(request *http.Request) error {
		ctx, cancel := context.WithTimeout(request.Context(), time.Second)
		defer cancel()
		if !caches.WaitForCacheSync(ctx) {
			return errors.New("the operator has not yet listed the objects that it watches")
		}
		return nil
	}
}
