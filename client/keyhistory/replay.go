package keyhistory

// A watch replays many versions for one request, but oldest first, whereas a page has the newest ones. So a page is
// read in intervals of revisions, from the newest to the oldest, and each interval is replayed.
//
// The first interval is the whole history, unless the key's version number says that there are more versions than the
// page takes. Then its width assumes that they are spread evenly. A wrong guess is corrected:
//
//	too few versions             the next interval is up to 8 times as wide
//	twice as many as are wanted  the replay is abandoned, and repeated with a narrower interval
//	none                         a read finds the next version, however far away it is

const (
	// readsMax is the number of versions up to which reads are cheaper than a watch.
	readsMax = 2
	// widthSurplus makes an interval a little wider than the estimate, so that a second one is rarely needed.
	widthSurplus   = 1.125
	widthGrowthMax = 8
	// versionOverhead is about what a version takes of a watch's buffer, besides its value.
	versionOverhead = 128
)

// Replayer is a Source whose watches can have puts, too. Its ReadAt sets Number and Created.
type Replayer[P any] interface {
	Source[P]
	// Replay calls found with the versions from first to last, in order, until that returns false. They are expected
	// to have about the given bytes. retained is that of WatchDeletes.
	Replay(first, last uint64, bytes int, found func(Version[P]) bool) (retained uint64, err error)
}

// ReplayPage is ReadPage with a few requests for the page, instead of one for each version.
func ReplayPage[P any](source Replayer[P], revision uint64, limit int) (Page[P], error) {
	// ReadPage looks at one version beyond the page.
	s := &replayingSource[P]{source: source, versionsLeft: min(limit, 1<<30) + 1, bytesLeft: pageBytesMax, retained: 1}
	return ReadPage(s, revision, limit)
}

// replayingSource is the Source of one call of ReadPage, which asks for each version in turn.
type replayingSource[P any] struct {
	source                  Replayer[P]
	versionsLeft, bytesLeft int
	valueBytes              int // of the last put

	began    bool
	replayed uint64       // the start of the oldest interval; 0: there was none
	pending  []Version[P] // of that interval, oldest first; ReadAt has not returned them
	retained uint64       // no replay can begin below it
	width    uint64       // of the next interval; 0: all that is retained
}

func (s *replayingSource[P]) ReadAt(revision uint64) (v Version[P], err error) {
	isFirst := !s.began
	if isFirst { // the read also checks the revision
		s.began = true
		if v, err = s.source.ReadAt(revision); err != nil {
			return v, err
		}
		if v.Revision != 0 {
			s.count(v)
			s.estimateWidth(v)
			return v, nil
		}
	}
	if len(s.pending) == 0 {
		if err := s.replayInterval(revision); err != nil {
			return v, err
		}
	}
	if n := len(s.pending); n > 0 {
		v, s.pending = s.pending[n-1], s.pending[:n-1]
	} else if !isFirst && s.replayed != 1 {
		v, err = s.source.ReadAt(revision)
	}
	s.count(v)
	return v, err
}

// WatchDeletes is called only when no version is pending.
func (s *replayingSource[P]) WatchDeletes(first, last uint64, found func(uint64)) (retained uint64, err error) {
	switch {
	case s.replayed != 0 && s.replayed <= first:
		return 0, nil
	case first < s.retained:
		return s.retained, nil
	}
	return s.source.WatchDeletes(first, last, found)
}

func (s *replayingSource[P]) count(v Version[P]) {
	s.versionsLeft--
	s.bytesLeft -= v.Bytes
	if v.Revision != 0 && !v.Deleted {
		s.valueBytes = v.Bytes
	}
}

// wanted returns how many more versions the page will probably ask for.
func (s *replayingSource[P]) wanted() int {
	return min(s.versionsLeft, s.bytesLeft/max(s.valueBytes, 1)+2)
}

func (s *replayingSource[P]) estimateWidth(newest Version[P]) {
	if older, wanted := float64(newest.Number)-1, float64(s.wanted()); older >= wanted {
		s.width = scale(newest.Revision-newest.Created, widthSurplus*wanted/older)
	}
}

// replayInterval replays the next interval up to a revision, unless there is none or reads are cheaper.
func (s *replayingSource[P]) replayInterval(last uint64) error {
	if s.replayed != 0 {
		last = min(last, s.replayed-1)
	}
	for s.wanted() > readsMax && s.retained <= last {
		first := s.retained
		if s.width != 0 && s.width <= last-first {
			first = last - s.width + 1
		}
		versions, abandoned, retained, err := s.replay(first, last)
		switch {
		case err != nil:
			return err
		case retained > first:
			s.retained = retained
		case retained != 0: // the source contradicts itself, so only its reads are used
			s.versionsLeft = 0
		case abandoned:
			// Half of the versions would do. The newer half says more about the rate before last.
			n, newest := len(versions), versions[len(versions)-1].Revision
			s.width = scale(min((newest-versions[0].Revision)/2, newest-versions[n/2].Revision), widthSurplus)
		default:
			missing, found := float64(s.wanted()-len(versions)), float64(len(versions))
			s.width = scale(last-first+1, min(widthSurplus*max(missing, 1)/found, widthGrowthMax))
			s.replayed, s.pending = first, versions
			return nil
		}
	}
	return nil
}

// replay returns the versions of an interval. It abandons one that has more than twice what the page wants.
func (s *replayingSource[P]) replay(first, last uint64) (
	versions []Version[P], abandoned bool, retained uint64, err error,
) {
	wanted, bytes := s.wanted(), 0
	expectedBytes := min(wanted, pageBytesMax/(s.valueBytes+versionOverhead)) * (s.valueBytes + versionOverhead)
	retained, err = s.source.Replay(first, last, expectedBytes, func(v Version[P]) bool {
		versions, bytes = append(versions, v), bytes+v.Bytes
		abandoned = len(versions) > 2*readsMax && (len(versions)/2 > wanted || bytes/2 > s.bytesLeft)
		return !abandoned
	})
	return versions, abandoned, retained, err
}

// scale returns a multiple of a width: at least 1, and no more than any revision can be.
func scale(width uint64, factor float64) uint64 {
	return uint64(min(max(float64(width)*factor, 1), 1<<63))
}
