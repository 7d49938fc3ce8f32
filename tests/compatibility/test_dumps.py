"""
The dumps themselves.
"""

from datetime import UTC, datetime

from tests.compatibility.dumps import FOLDER, shifted
from tests.compatibility.freeze import recipes

MADE = datetime(2027, 1, 15, 8, tzinfo=UTC)  # 1,800,000,000


def test_each_release_is_frozen_and_each_dump_has_a_recipe():
    dumps = [dump for dump, *_ in recipes()]
    assert {dump.path for dump in dumps} | {FOLDER / dump.header["tables"] for dump in dumps} == set(FOLDER.glob("*/*.*.sql"))


def test_times_around_the_dump_move_in_every_spelling():
    text = "'2027-01-15 {0}:00:00.5+00:00' \"2027-01-15T{0}:00:00\" {1}.25,{1}000,{1}000000 journal:" + "7" * 39 + "00{1}123456"
    assert shifted(text.format("08", 1_800_000_000), MADE, 3600) == text.format("09", 1_800_003_600)


def test_arguments_marks_and_digests_stay():
    text = "'2026-01-01T12:00:00+02:00' '9900-01-01 00:00:00' 1900000000 -1800000000 a1800000000 1800000000f 18000000001"
    assert shifted(text, MADE, 3600) == text
