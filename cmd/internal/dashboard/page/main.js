// The page: which view there is, and when it is drawn again.
//
//   store.js    what is known of the cluster, and when it is asked for; api.js sends the requests
//   dom.js      elements from data; no other file makes any
//   words.js    words, figures and times for people; routes.js has the addresses of the views
//   verdict.js  is all well?              picture.js  hosts and guests; rows.js draws those in sight
//   charts.js   the last hour             events.js   events and alarms
//   deaths.js   if a host died            guest.js, failover.js, host.js  one of them
//   orders.js   what may be ordered, in the dialog of dialog.js; actions.js has the buttons
//
// The page judges nothing. Conditions, counts, next steps and possible actions all come from the API.

import {get} from './api.js';
import {h, patch, say} from './dom.js';
import {alarmList, eventList} from './events.js';
import {at} from './words.js';
import {charts, slowest} from './charts.js';
import {deathCards, deathView, networkCard} from './deaths.js';
import {guestQuestions, guestView} from './guest.js';
import {here} from './routes.js';
import {hostDeaths, hostQuestions, hostView} from './host.js';
import {known, question, show, soon, start} from './store.js';
import {isSmall, picture} from './picture.js';
import {verdict} from './verdict.js';

const main = document.getElementById('main');
const allHistory = question('history', () => get('/v1/history'));
const networkImpact = question('network', () => get('/v1/if-network-fails', 20000), {dear: true});

const heading = (text) => h('h1', {id: 'title', tabindex: '-1'}, text);
const alarms = (most) =>
  h('section', {class: 'card', key: 'alarms'}, h('h2', null, 'Alarms'), alarmList(known.alarms, most));

const views = {
  '': {
    name: 'Cluster',
    questions: () => [
      allHistory,
      question('deaths', () => (isSmall(known) ? get('/v1/if-dead') : null), {dear: true}),
      {...networkImpact, ask: () => (isSmall(known) ? networkImpact.ask() : null)},
    ],
    draw: () => [
      verdict(known),
      h(
        'div',
        {class: 'overview' + (isSmall(known) ? ' few' : '')},
        h(
          'div',
          null,
          h('section', {id: 'picture', own: true}),
          known.view.deaths &&
            known.status.leader &&
            known.status.protections.length > 0 &&
            h(
              'section',
              {class: 'below'},
              h('h2', null, 'Failure impact'),
              deathCards(known.view.deaths, known.status.nodes, 'h3'),
              networkCard(known.view.network, 'h3'),
            ),
        ),
        h(
          'aside',
          {'aria-label': 'Recent activity'},
          known.alarms && known.alarms.length > 0 && alarms(5),
          h('section', {class: 'card hour', key: 'hour'}, h('h2', null, 'Last hour'), charts(known.view.history)),
          h(
            'section',
            {class: 'card', key: 'events'},
            h('h2', null, h('a', {href: '#events'}, 'Events')),
            eventList(known.events, 8),
          ),
        ),
      ),
    ],
    then: () => picture(document.getElementById('picture'), known),
  },
  hour: {
    name: 'Performance',
    questions: () => [allHistory],
    draw: () => [
      heading('Performance'),
      h(
        'p',
        {class: 'lead'},
        'The last hour. Latency and time paused are those of the worst guest. Traffic is the total for all guests.',
      ),
      h('section', {class: 'card big'}, charts(known.view.history)),
      slowest(known.status.protections),
    ],
  },
  events: {
    name: 'Events',
    questions: () => [],
    draw: () => [
      heading('Events'),
      alarms(),
      h(
        'section',
        {class: 'card'},
        h('h2', null, 'Event log'),
        eventList(known.events, 300),
        known.status.events_since &&
          h('p', {class: 'none'}, `Routine events before ${at(known.status.events_since)} may have been discarded.`),
      ),
    ],
  },
  'if-dead': {
    name: 'Failure impact',
    questions: () => [hostDeaths, networkImpact],
    draw: () => [
      heading('Failure impact'),
      h('p', {class: 'lead'}, 'What would happen to the protected guests if a host or the network failed now.'),
      deathView(known.status.leader ? known.view.deaths : null, known.status.nodes),
      networkCard(known.status.leader && known.view.network, 'h2'),
    ],
  },
  guest: {questions: guestQuestions, draw: guestView},
  host: {questions: hostQuestions, draw: hostView},
};

let shown = null; // the address of what is drawn

function connection() {
  const {lost, asOf} = known;
  document.body.classList.toggle('old', Boolean(lost && asOf));
  patch(
    document.getElementById('lost'),
    lost &&
      h(
        'div',
        {class: 'lost'},
        h(
          'strong',
          null,
          lost.error.away ? 'Connection lost' : 'Cannot load the cluster status',
          asOf > 0 && ` at ${at(lost.since)}`,
        ),
        ': ',
        h('bdi', null, lost.error.message),
        lost.error.advice && ['; ', h('bdi', null, lost.error.advice)],
        '. ',
        asOf > 0 && `Showing data from ${at(asOf)}.`,
      ),
  );
  const source = known.status && say` via ${known.status.node}`;
  patch(document.getElementById('asof'), asOf > 0 && [lost ? 'Last updated ' : 'Updated ', at(asOf), source]);
}

function draw() {
  connection();
  const {view, name} = here();
  const v = Object.hasOwn(views, view) ? views[view] : views[''];
  if (known.lost) document.title = 'Cluster unreachable (!) – hamgr';
  if (!known.status) return known.lost && patch(main);
  if (!known.lost) document.title = (name || v.name) + (known.status.summary.healthy ? '' : ' (!)') + ' – hamgr';
  patch(main, h('div', {key: location.hash, class: 'view of-' + (view || 'all')}, v.draw(name)));
  if (v.then) v.then();
}

const places = new Map(); // how far each view was scrolled, for the way back
let followed = false; // a link, not the way back

function turn() {
  const {view, name} = here();
  const v = Object.hasOwn(views, view) ? views[view] : views[''];
  show(v.questions(name));
  for (const a of document.querySelectorAll('nav a')) {
    if (a.hash.slice(1) === (v === views[''] ? '' : view)) a.setAttribute('aria-current', 'page');
    else a.removeAttribute('aria-current');
  }
  draw();
  if (shown !== null) {
    scrollTo(0, followed ? 0 : places.get(location.hash) || 0);
    document.getElementById('title')?.focus({preventScroll: true});
  }
  [shown, followed] = [location.hash, false];
}

addEventListener('click', (e) => {
  const a = e.target.closest && e.target.closest('a[href^="#"]');
  if (a) [followed] = [true, places.set(location.hash, scrollY)];
});
document.getElementById('skip').onclick = (e) => {
  e.preventDefault(); // the address says which view there is
  main.focus();
};
addEventListener('hashchange', turn);
addEventListener('resize', draw);
addEventListener('visibilitychange', () => document.hidden || soon());
history.scrollRestoration = 'manual';
turn();
start(draw);
