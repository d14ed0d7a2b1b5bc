// Package plan decides the operator's next step for one cluster. It does no I/O, reads no clock and
// remembers only what it returns in a Record. docs/internals/operator.md has the invariants O1-O12.
package plan

import (
	"fmt"
	"slices"
)

// Next returns the next step and the conditions. It does not change its input.
func Next(in Input) Plan {
	v := newView(in)
	p := Plan{Record: in.Record, Available: v.available(), Warnings: v.warnings()}
	d := v.identity()
	if d.state == done {
		p.Serve = in.Secret.Formed
		p.GrowClaims = v.claimsToGrow() // O8: this does not depend on the step.
	}
	switch {
	case in.Spec.Paused:
		p.GrowClaims = nil
		d = decide(idle, "Paused", "The operator takes no step, because spec.paused is set.")
	case in.Spec.Refusal != "":
		d = decide(blocked, "Refused", "%s", in.Spec.Refusal)
	case d.state == done:
		d = v.next()
		p.Record = v.record
	}
	// O1: an action follows only from a record that the status already holds.
	if p.Record == in.Record {
		p.Action = d.action
	}
	if d.state == waiting || d.state == blocked {
		d.message += v.finding()
	}
	if !p.Available.Status {
		p.Available.Message += v.finding()
	}
	p.Progressing = Condition{d.state == acting || d.state == waiting, d.reason, d.message}
	p.Blocked = Condition{Reason: "NotBlocked"}
	if d.state == blocked {
		p.Blocked = Condition{true, d.reason, d.message}
	}
	return p
}

// next prefers the actions that stop no serving node, so a blocked disruption cannot hold them (O8).
func (v *view) next() decision {
	if !v.rebalances() {
		v.record.RebalancePending = false
	}
	d := choose(v.markFormed, v.applyRevisions, v.grow, v.bringBack, v.repair, v.disrupt)
	if d.state == done {
		return v.settled()
	}
	return d
}

// disrupt continues the disruption that runs, or else chooses one, and records it (O1).
func (v *view) disrupt() decision {
	d := first(v.awaitStop, v.superviseMove, v.chooseDisruption)
	d.step.StartedAt = v.Record.Step.StartedAt
	switch {
	case d.step.Kind == "":
		d.step = Step{}
	case d.step != v.Record.Step:
		d.step.StartedAt = v.Now
	}
	v.record.Step = d.step
	return d
}

// A shrink goes before a roll, so that no pod restarts only to be removed. A remedy goes before both.
func (v *view) chooseDisruption() decision {
	switch replace, templates := v.replace(), v.awaitTemplates(); {
	case replace.state == blocked && templates.state == done:
		return worse(replace, v.unblockReplacement())
	case replace.action.Kind == EvictPod && slices.ContainsFunc(v.nodes, v.decommissioned):
		// The pod of a decommissioned node is never ready, so it uses up the disruption budget.
		return worse(v.shrink(), replace)
	case replace.state != done:
		return replace
	case templates.state != done:
		return templates
	}
	return choose(v.rejoin, v.remedy, v.uncordon, v.shrink, v.roll, v.rebalance, v.raiseFeatureLevel)
}

// state orders decisions by how much they matter to the user.
type state int

const (
	done    state = iota // the rule has nothing to do, or the check has passed
	idle                 // there is nothing to do, but something to say
	waiting              // the obstacle is expected to go away
	blocked              // the obstacle may need the user
	acting
)

// decision is the result of a rule or a check.
type decision struct {
	state           state
	reason, message string
	action          Action
	step            Step // the disruption that the decision belongs to
}

func decide(s state, reason, format string, args ...any) decision {
	return decision{state: s, reason: reason, message: fmt.Sprintf(format, args...)}
}

func act(a Action, reason, format string, args ...any) decision {
	d := decide(acting, reason, format, args...)
	d.action = a
	d.action.Message = d.message
	return d
}

func (d decision) during(s Step) decision {
	d.step = s
	return d
}

// delays turns the clause of a failed check into a sentence about the step that it holds up.
func (d decision) delays(format string, args ...any) decision {
	d.message = fmt.Sprintf(format, args...) + " waits, because " + d.message + "."
	return d
}

// worse returns the decision that matters more, or the earlier of two that matter equally.
func worse(a, b decision) decision {
	if b.state > a.state {
		return b
	}
	return a
}

// first returns the decision of the first rule that is not done.
func first(rules ...func() decision) decision {
	for _, rule := range rules {
		if d := rule(); d.state != done {
			return d
		}
	}
	return decision{}
}

// choose returns the decision of the first rule that can act, or else the worst obstacle.
func choose(rules ...func() decision) (d decision) {
	for _, rule := range rules {
		if d = worse(d, rule()); d.state == acting {
			break
		}
	}
	return d
}
