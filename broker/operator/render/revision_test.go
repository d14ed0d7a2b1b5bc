package render

import (
	"testing"
	"unicode/utf8"

	corev1 "k8s.io/api/core/v1"

	"fluxmq.io/operator/api/v1alpha1"
)

func FuzzOldFileGivesItsRevision(f *testing.F) {
	const key = "topic.policy.name.pattern"
	f.Add(` a=\\"b" é😀\ `)
	f.Fuzz(func(t *testing.T, value string) {
		FileOf(&corev1.ConfigMap{Data: map[string]string{KeyServerProperties: value}})
		if !utf8.ValidString(value) {
			return
		}
		before := example(func(s *spec) { s.Config[key] = v1alpha1.ConfigValue(value) })
		old, pool := New(before, testID), before.Spec.Pools[1]
		differsOnlyInKey := func(c *v1alpha1.FluxmqCluster) bool {
			return New(c, testID).DiffersOnlyIn([]string{key}, pool, old.Revision(pool), FileOf(old.ConfigMap(pool)))
		}
		equal(t, "the key is removed", differsOnlyInKey(example()), true)
		equal(t, "another key too", differsOnlyInKey(example(func(s *spec) { s.Config = nil })), false)
		equal(t, "a new image too", differsOnlyInKey(example(func(s *spec) { s.Image = "other" })), false)
	})
}
