"""Stages the incident of docs/guides/console.md, follows its steps, and saves its pictures.

    python3 -Bm tests.server.http.screenshots build/dev/bin docs/console

Needs Chromium and pngquant. The lines are modeled on those of nginx, psycopg2 and PostgreSQL 15.
Their times are relative to now, so each run gives slightly different pictures.
"""

import base64
import datetime
import pathlib
import random
import subprocess
import sys
import time

from tests.harness import Cluster
from tests.server.http.pages import SearchPage

WIDTH = 1100
TRACEBACK = """Traceback (most recent call last):
  File "/srv/shop/orders.py", line 41, in save
    cursor.execute(INSERT_ORDER, (order.id,))
psycopg2.errors.LockNotAvailable: canceling statement due to lock timeout
LINE 1: INSERT INTO orders (id)
                    ^


The above exception was the direct cause of the following exception:

Traceback (most recent call last):
  File "/srv/shop/checkout.py", line 88, in pay
    orders.save(order)
RuntimeError: order was not saved"""


def incident_logs():
    """Returns 15 minutes of lines for each stream. In the last four, a migration locks a table."""
    chance = random.Random(1)
    now = datetime.datetime.now(datetime.timezone.utc)
    web, checkout, postgres = [], [], []
    is_locked = False
    ages = sorted((chance.uniform(0, 890) for _ in range(1800)), reverse=True)
    for order, age in enumerate(ages, 7000):
        at = now - datetime.timedelta(seconds=age)
        stamp = f"{at:%F %T.%f}"[:-3]
        if age < 240 and not is_locked:
            is_locked = True
            postgres.append(f"{stamp} UTC [3048] deploy@shop LOG:  "
                            "statement: ALTER TABLE orders ALTER id TYPE bigint")
            continue
        path = chance.choice(["/", f"/cart/{order}", "/pay"])
        fails = is_locked and path == "/pay"
        web.append(f'203.0.113.{chance.randrange(10, 99)} - - [{at:%d/%b/%Y:%T} +0000] '
                   f'"{"POST" if path == "/pay" else "GET"} {path} HTTP/1.1" '
                   f'{500 if fails else 200} 512 "-" "Mozilla/5.0"')
        if order % 400 == 0:
            postgres.append(f"{stamp} UTC [812] LOG:  checkpoint starting: time")
        if fails:
            checkout.append(f"{stamp} ERROR order {order} failed\n{TRACEBACK}")
            postgres.append(
                f"{stamp} UTC [2989] app@shop ERROR:  canceling statement due to lock timeout")
        elif path == "/pay":
            checkout.append(f"{stamp} INFO order {order} saved took={chance.randrange(5, 90)}ms")
    return {"shop-web": web, "shop-checkout": checkout, "postgres": postgres}


def stage(node):
    for (stream, lines), host in zip(incident_logs().items(), ("web1", "app1", "db1")):
        node.logctl("append", stream, "--create", "--multiline", "auto", "-F", f"host={host}",
                    stdin="\n".join(lines), env={"TZ": "UTC"})
    node.logctl("receivers", "add", "oncall", "--webhook", "https://127.0.0.1:1/oncall")


def investigate(page, output):
    def save(name, top, height):
        """Saves `height` pixels of the window, from the element `top` downward and to the right."""
        page.call("Input.dispatchMouseEvent", type="mouseMoved", x=0, y=0)
        page.expect_texts("[aria-busy=true]", [])
        time.sleep(1)  # The transitions of the style sheet must end.
        page.expect("spy.errors", [])
        box = page.run(f"document.querySelector('{top}').getBoundingClientRect().toJSON()")
        clip = {"x": box["x"], "y": box["y"], "width": box["width"],
                "height": height or box["height"], "scale": 1}
        picture = base64.b64decode(page.call("Page.captureScreenshot", clip=clip)["data"])
        (output / f"{name}.png").write_bytes(
            subprocess.check_output(["pngquant", "--nofs", "-"], input=picture))

    page.call("Emulation.setTimezoneOverride", timezoneId="UTC")
    page.resize(WIDTH, 560)
    page.show("#streams=shop-web")
    page.expect("rows.length > 0")
    save("search", "body", None)

    page.resize(WIDTH, 720)
    page.show("#streams=*")
    page.click("#tabs [value=patterns]")
    page.expect_text("ALTER TABLE")
    save("patterns", "#tabs-box", 360)

    page.resize(1280, 620)
    row = page.run("shownTable().rows.findIndex(row => row.pattern.includes('failed')) + 1")
    page.click(f"#result-table tr:nth-child({row}) [data-action=show]")
    page.click("#rows .row:last-child")
    page.expect("texts('.cause')[0].includes('LockNotAvailable')")
    save("record", "#tabs-box", 340)

    page.show("#streams=postgres&q=level:error")
    page.expect("reach.top", "end")
    page.run("choose(rows[0])")
    page.click("#around")
    page.expect_text("ALTER TABLE")
    page.click("#detail-close")
    save("context", "#tabs-box", 250)

    page.resize(WIDTH, 900)
    page.show("#streams=shop-web&q=status>=500")
    page.run("go({since: now() - 5 * minute, until: now()})")
    page.click("#alert-link")
    page.expect_text("The selected time reached")
    save("alert", "#console .card", None)


def main():
    output = pathlib.Path(sys.argv[2])
    output.mkdir(exist_ok=True)
    with Cluster(sys.argv[1]) as cluster:
        node = cluster.start_node("--groups", "1")
        stage(node)
        investigate(SearchPage(node), output)


if __name__ == "__main__":
    main()
