// A request for a drain or a move carries the harm that the operator has seen in its plan. A guest that would suffer more waits.

import {post} from './api.js';
import {h, say} from './dom.js';
import {findGuest} from './store.js';
import {listed, many, ours} from './words.js';

const harmOf = (g) => ({no_replica: Boolean(g.no_replica && !g.stays), reboot: Boolean(g.reboot)});

// movesDisks reports whether a guest takes disks to another host. One that is not known yet counts as having some.
const movesDisks = (g) => g.to !== g.from && Boolean((findGuest(g.domain) ?? {disks: true}).disks);

function describe(g) {
  const harm = harmOf(g);
  const harmful = harm.reboot || harm.no_replica;
  if (g.stays) {
    const later = g.reboot ? say`. Once it can leave, it will be rebooted: ${ours(g.reboot)}` : [];
    return {tone: 'warn', harmful, text: [...say`${g.domain} stays on ${g.from}: ${ours(g.stays)}`, ...later]};
  }
  if (g.off && g.backup && g.to !== g.from)
    return {tone: 'good', text: say`${g.domain} stays off, and has only one up-to-date copy until its replica on ${g.backup} is complete.`};
  if (g.off && g.backup) return {tone: 'good', text: say`${g.domain} stays off, with its replica on ${g.backup}.`};
  if (g.off) return {tone: 'warn', harmful: movesDisks(g), text: say`${g.domain} stays off, and will have no up-to-date replica.`};
  const reboot = g.reboot ? say`${g.domain} will be rebooted: ${ours(g.reboot)}. ` : [];
  const bound = g.exposure_at_least ? 'at least' : 'about';
  const exposure = g.exposure_s ? ` It will have none for ${bound} ${g.exposure_s} s.` : '';
  const replica = g.no_replica
    ? say`${g.domain} will run without a replica: ${ours(g.no_replica)}`
    : [...say`${g.domain} will get a new replica on ${g.backup}.`, exposure];
  return {tone: harmful ? 'warn' : 'good', harmful, text: [...reboot, ...replica]};
}

// brokenRules names the owner's rules that the work would break. The request needs no consent to those.
const brokenRules = (g) =>
  (g.breaks || []).map((rule) => ({tone: 'warn', harmful: true, text: say`${g.domain}: ${rule.effect}.`}));

const fewLines = 5;

// condensed puts the warnings of a long plan first, and folds its harmless lines away.
function condensed(lines) {
  if (lines.length <= fewLines) return lines;
  const warnings = lines.filter((line) => line.tone !== 'good');
  const harmless = lines.filter((line) => line.tone === 'good').map((line) => h('p', null, line.text));
  const summary = h('summary', null, `${many(harmless.length, 'guest')} will get a new replica`);
  return [
    warnings.length > fewLines && {tone: 'warn', text: h('strong', null, `${warnings.length} warnings follow.`)},
    ...warnings,
    harmless.length > 0 && {tone: 'good', text: h('details', null, summary, harmless)},
  ].filter(Boolean);
}

// overview counts the guests and the replicas that the plan of a drain takes off the host.
function overview(plans, host) {
  const leaving = plans.filter((g) => !g.stays);
  const guests = leaving.filter((g) => g.from === host).map((g) => say`${g.domain} to ${g.to}`);
  const replicas = leaving.filter((g) => g.from !== host).map((g) => say`${g.domain}`);
  return [
    plans.length === 0 && say`${host} has no guests or replicas to move.`,
    guests.length > 0 && [many(guests.length, 'guest'), ' will move: ', ...listed(guests), '.'],
    replicas.length > 0 && [many(replicas.length, 'replica'), ' will leave the host: ', ...listed(replicas), '.'],
  ]
    .filter(Boolean)
    .map((text) => ({tone: 'quiet', text}));
}

// unplanned describes work without a plan.
const unplanned = (error) => [
  {tone: 'warn', harmful: true, text: say`The effects cannot be predicted: ${error.message}`},
  {tone: 'quiet', text: 'A guest waits if it would be rebooted or left without a replica.'},
];

// planned prepares the drain or the move that workOf returns. lines asks the leader for its plan, and describes that. request returns the body of the
// request, with the consent to the lines that were returned last.
export function planned(workOf) {
  let plans = [];
  return {
    async lines() {
      const work = workOf();
      plans = [];
      try {
        plans = await post('/v1/plan', work);
        const stuck = plans.length > 0 && plans.every((g) => g.stays);
        if (stuck && work.move)
          return [{tone: 'bad', refused: true, text: say`${work.move} cannot move: ${ours(plans[0].stays)}`}];
        const lines = condensed(plans.flatMap((g) => [describe(g), ...brokenRules(g)]));
        if (stuck) return [{tone: 'warn', harmful: true, text: say`Nothing can leave ${work.drain} now.`}, ...lines];
        return work.drain ? [...overview(plans, work.drain), ...lines] : lines;
      } catch (e) {
        return unplanned(e);
      }
    },
    request() {
      return {consent: {all: {sync: true}, guests: Object.fromEntries(plans.map((g) => [g.domain, harmOf(g)]))}};
    },
  };
}
