// A long list of which only the rows in sight are elements. Each row has a height that is known before it is drawn.

import {patch} from './dom.js';

const beyond = 300; // px above and below what is in sight, so that the next rows are there before the reader is

// Rows draws into the element list. A row is {key, height, draw}; draw makes its element. moved is told where the list begins, from the top of
// what is in sight.
export class Rows {
  constructor(moved) {
    this.moved = moved;
    this.list = null;
    this.rows = [];
    const again = () => {
      cancelAnimationFrame(this.frame);
      this.frame = requestAnimationFrame(() => this.draw());
    };
    addEventListener('scroll', again, {passive: true});
    addEventListener('resize', again, {passive: true});
  }

  show(rows) {
    this.rows = rows;
    this.draw();
  }

  draw() {
    if (!this.list || !this.list.isConnected) return;
    const top = this.list.getBoundingClientRect().top;
    this.moved(top);
    const focused = this.list.contains(document.activeElement) && document.activeElement.closest('li');
    const out = [];
    let y = 0;
    this.rows.forEach((row, i) => {
      const inSight = top + y + row.height > -beyond && top + y < innerHeight + beyond;
      if (inSight || (focused && focused.key === row.key)) {
        const li = row.draw();
        Object.assign(li.props, {
          key: row.key,
          style: {top: `${y}px`, height: `${row.height}px`},
          'aria-setsize': this.rows.length,
          'aria-posinset': i + 1,
        });
        out.push(li);
      }
      y += row.height;
    });
    this.list.style.setProperty('height', `${y}px`);
    patch(this.list, out);
  }
}
