package cluster

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	reasonWriteFailed = "WriteFailed"
	// annotationApplied is the hash of what was last applied. Only that shows a field that is no longer wanted.
	annotationApplied = "fluxmq.io/applied"
)

// readOwn returns the object that has the kind and the name of a rendered one, or nil if there is none.
func (p *pass) readOwn(ctx context.Context, rendered client.Object) (*unstructured.Unstructured, error) {
	live := &unstructured.Unstructured{}
	live.SetGroupVersionKind(rendered.GetObjectKind().GroupVersionKind())
	if found, err := p.read(ctx, rendered.GetName(), live); !found {
		return nil, err
	}
	return live, p.checkOwn(live.GetKind(), live)
}

// create is for a rendered object that the pass has not observed.
func (p *pass) create(ctx context.Context, object client.Object) error {
	kind := object.GetObjectKind().GroupVersionKind().Kind
	if live, err := p.readOwn(ctx, object); live != nil || err != nil {
		return cmp.Or(err, errOutdated)
	}
	err := p.writer.Create(ctx, object)
	if apierrors.IsAlreadyExists(err) {
		return errOutdated
	}
	return cannot(err, reasonWriteFailed, "create the %s %s", kind, object.GetName())
}

// change patches an observed object with what `edit` does to it, unless the object has changed since.
func (p *pass) change(ctx context.Context, object client.Object, edit func()) error {
	patch := client.MergeFromWithOptions(object.DeepCopyObject().(client.Object), client.MergeFromWithOptimisticLock{})
	edit()
	return outdatedIfChanged(p.writer.Patch(ctx, object, patch))
}

func (p *pass) removeUnchanged(ctx context.Context, object client.Object, options ...client.DeleteOption) error {
	observed := client.Preconditions{UID: new(object.GetUID()), ResourceVersion: new(object.GetResourceVersion())}
	return outdatedIfChanged(p.writer.Delete(ctx, object, append(options, observed)...))
}

// apply gives an object its rendered fields, and keeps those that others have added. If it has them, nothing is sent.
func (p *pass) apply(ctx context.Context, object client.Object) error {
	wanted, err := appliedForm(object)
	if err != nil {
		return err
	}
	live, err := p.readOwn(ctx, object)
	if err != nil || live != nil && covers(live.Object, wanted.Object) {
		return err
	}
	if live != nil {
		wanted.SetResourceVersion(live.GetResourceVersion())
	}
	err = p.writer.Apply(ctx, client.ApplyConfigurationFromUnstructured(wanted), client.ForceOwnership)
	if apierrors.IsConflict(err) {
		return errOutdated
	}
	return cannot(err, reasonWriteFailed, "write the %s %s", wanted.GetKind(), wanted.GetName())
}

func appliedForm(object client.Object) (*unstructured.Unstructured, error) {
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(object)
	if err != nil {
		return nil, err
	}
	delete(fields, "status")
	encoded, err := json.Marshal(fields)
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(encoded)
	form := &unstructured.Unstructured{Object: fields}
	form.SetAnnotations(labels.Merge(form.GetAnnotations(), labels.Set{annotationApplied: hex.EncodeToString(sum[:8])}))
	return form, nil
}

// covers reports whether a JSON value has all the fields and list items of another.
func covers(live, wanted any) bool {
	switch wanted := wanted.(type) {
	case nil:
	case map[string]any:
		fields, _ := live.(map[string]any)
		for key, value := range wanted {
			if !covers(fields[key], value) {
				return false
			}
		}
	case []any:
		items, _ := live.([]any)
		for _, value := range wanted {
			if !slices.ContainsFunc(items, func(item any) bool { return covers(item, value) }) {
				return false
			}
		}
	default:
		return live == wanted
	}
	return true
}
