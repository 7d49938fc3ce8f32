"""
Every spelling with one meaning works, and an ambiguous one gets a message that names the cause.
"""

from datetime import UTC, datetime, timedelta, timezone
from zoneinfo import ZoneInfo

import pytest

from sqlqueue import OptionError, Queue
from tests.support.cli import done
from tests.support.internals import cron_rule, parsing
from tests.support.workers import push

NOW = datetime(2026, 1, 31, 13, tzinfo=UTC)


def rule_of(*cron, **options):
    queue = Queue()
    with queue.fake() as pushes:
        queue.schedules.set(None, "s", *cron, queue.job(name="a")(lambda: None).bind(), **options)
    return pushes.schedules["s"].rule


@pytest.mark.parametrize(
    ("typed", "read"),
    {
        "@daily": "0 0 * * * UTC",
        " @Weekly\n": "0 0 * * 0 UTC",
        "0 9 * * sat-sun": "0 9 * * sat,sun UTC",
        "0 9 * nov-feb 5-1": "0 9 * nov,dec,jan,feb fri,sat,sun,mon UTC",
        "0 9 * January Monday\u2013Friday": "0 9 * jan mon-fri UTC",
        "0 9 * * tues, thurs": "0 9 * * tue,thu UTC",
        "0 9 ? * MON": "0 9 * * MON UTC",
        "0 0 12 * * ?": "0 0 12 * * * UTC",
        "*/10 * * * * *": "*/10 * * * * * UTC",
        "CRON_TZ=asia/tokyo @hourly": "0 * * * * Asia/Tokyo",
        "0 4 * * * UTC": "0 4 * * * UTC",
        "0 0 4 * * mon europe/berlin": "0 0 4 * * mon Europe/Berlin",
        "@daily UTC-03:30": "0 0 * * * UTC-03:30",
        "0 9 13 * &5,6 Japan": "0 9 13 * &5,6 Japan",
        "0 0 4 * * 1 -5": "0 0 4 * * 1-5 UTC",
        "0\t9 LW * 5L": "0 9 LW * 5L UTC",
    }.items(),
)
def test_cron_expressions(typed, read):
    assert rule_of(typed) == read


@pytest.mark.parametrize(
    ("typed", "cause"),
    {
        "@reboot": "the nicknames are",
        "0 3 * *": "needs 5 fields",
        "0 3 31 feb *": "Bad day-of-month",
        "0 12 * * ? *": "looks like a year",
        "0 0 9 ? * 2": "use names",
        "TZ=Asia/Tokyo 0 3 * * *": "give one of the two",
        "0 3 * * * Asia/Tokyo": "give one of the two",
        "0 3 * * * Europe/Berlim": "did you mean Europe/Berlin",
        "0 0 3 * * mnday": "Bad day-of-week",
        "1," * 200 + "1 * * * *": "at most 190",
        300: "use every=",
    }.items(),
)
def test_cron_expressions_that_are_refused(typed, cause):
    with pytest.raises(OptionError, match=cause):
        rule_of(typed, timezone="UTC")


@pytest.mark.parametrize(
    ("typed", "reading"),
    {
        "0 3 * * * *": "00:03:00.*01:03:00.*the first is the second",
        "*/90 * * * *": "every hour.*not every 90 minutes",
        "0 9 1-7 * 2": "Jan 01.*Jan 02.*and also on each such weekday",
        "*/45 * * * *": "00:45:00.*01:00:00",
    }.items(),
)
def test_a_suspicious_expression_is_accepted_with_a_warning(typed, reading):
    with pytest.warns(UserWarning, match=reading):
        assert rule_of(typed) == f"{typed} UTC"


@pytest.mark.parametrize(("cron", "spring", "autumn"), [("30 2 * * *", 1, 1), ("*/30 2 * * *", 0, 4), ("0 * * * *", 23, 25)])
def test_how_often_a_rule_is_due_on_the_days_when_clocks_change(cron, spring, autumn):
    zone = ZoneInfo("Europe/Berlin")
    rule = cron_rule("s", cron, zone)
    for day, expected in ((datetime(2026, 3, 29, tzinfo=zone), spring), (datetime(2026, 10, 25, tzinfo=zone), autumn)):
        moment, count = day, 0
        while (moment := rule.next_after(moment)) <= day + timedelta(days=1):
            count += 1
        assert count == expected


def test_time_zones():
    for read, spellings in {
        "UTC": ["utc", "Z", UTC, ZoneInfo("UTC"), None],
        "America/New_York": [" america/new york", ZoneInfo("America/New_York")],
        "UTC+05:30": ["+0530", "UTC+5:30", timezone(timedelta(hours=5.5))],
    }.items():
        assert {rule_of("@daily", timezone=spelling) for spelling in spellings} == {f"0 0 * * * {read}"}
    for typed, cause in {"Berlin": "did you mean Europe/Berlin", "PST": "abbreviation", "../x": "must be a name", 2: "ZoneInfo"}.items():
        with pytest.raises(OptionError, match=cause):
            rule_of("@daily", timezone=typed)


@pytest.mark.parametrize(("zone", "said"), [("Europe/Berlin", "has no effect"), ("Europe/Berlinn", "has no effect.*did you mean")])
def test_an_interval_with_a_time_zone_warns(zone, said):
    queue = Queue()
    with pytest.warns(UserWarning, match=said):
        queue.schedule("s", queue.job(name="a")(lambda: None).bind(), every=60, timezone=zone)


def test_durations():
    for typed in ("5400", "5.4e3", "90m", "1h30m", "1H 30M", "1.5h", "1,5 hours", "1 hour and 30 minutes", "1:30:00", "PT1H30M"):
        assert rule_of(every=typed) == "every 5400 s"
    assert {rule_of(every=typed) for typed in ("1,500.5", "1.500,5", "1\xa0500,5 s")} == {"every 1500.5 s"}
    assert rule_of(every=1_234_567) == "every 1234567 s"
    refusals = {"1M": "minutes or months", "1:30": "hours and minutes", "1,500": "comma", "1y": "no fixed length", "nan": "between"}
    for typed, cause in (refusals | dict.fromkeys(("", "1h30", "-5m", "soon"), "such as 30s")).items():
        with pytest.raises(OptionError, match=f"every.*{cause}"):
            rule_of(every=typed)


def test_sizes():
    assert {parsing.parse_size(typed, "size", unit=2**20) for typed in ("512", "512M", "512 mb", "512Mi", "0.5GiB")} == {2**29}
    with pytest.raises(OptionError, match="size must be a size such as 512M"):
        parsing.parse_size("much", "size")


def test_timestamps():
    noon = ("1h", "60 minutes ago", "2026-01-31T13:00+01:00", "2026-01-31 12:00 UTC", "31.01.2026 12:00", "Jan 31st, 2026 12:00 PM")
    assert {parsing.parse_timestamp(typed, "since", now=NOW) for typed in (*noon, "today 21:00 Asia/Tokyo")} == {NOW.replace(hour=12)}
    assert parsing.parse_timestamp("03.02.2026", "since").month == 2
    for typed, cause in {"01/02/2026": "could come first", "5": "how long ago", "9" * 30 + "d": "must be", "2026-02-30": "must be"}.items():
        with pytest.raises(OptionError, match=f"since.*{cause}"):
            parsing.parse_timestamp(typed, "since")


@pytest.mark.databases("sqlite")
def test_a_misspelt_queue_gets_a_hint(queue, database):
    queue.job(name="a")(lambda: None)
    push(queue, "a")
    assert "only default has jobs" in done("pause", "Default", "--url", database.url)
    assert "only Default is paused" in done("resume", "default", "--url", database.url)
    assert "only default has jobs" in done("clear", "defualt", "--force", "--url", database.url)
    assert "did you mean" not in done("pause", "default", "mail", "--url", database.url)
